package task_test

import (
	"fmt"
	"slices"

	"github.com/rowlock/rowlock/task"
)

// expression is a search condition. It is evaluated per Sort and, where that is inconclusive, per task.
type expression struct {
	chance func(s *task.Sort) task.Chance
	match  func(t *task.Task) bool
}

var expressions = []expression{
	{nil, func(t *task.Task) bool { return t.Priority > 3 }},
	{
		func(s *task.Sort) task.Chance {
			return chance(s.State == task.Pending || s.State == task.DeadLetter)
		},
		func(t *task.Task) bool { return t.State == task.Pending || t.State == task.DeadLetter },
	},
	{
		func(s *task.Sort) task.Chance {
			if s.State == task.Blocked || s.Kind == "b" {
				return task.SomeChance
			}
			return chance(s.Queue == "a")
		},
		func(t *task.Task) bool {
			if t.State == task.Blocked || t.Kind == "b" {
				return len(t.Errors) == 0 && t.UniqueKey == ""
			}
			return t.Queue == "a"
		},
	},
	{
		func(s *task.Sort) task.Chance {
			if s.Failed {
				return task.SomeChance
			}
			return chance(s.Priority > 3)
		},
		func(t *task.Task) bool { return len(t.Errors) == 0 && t.Failures == 0 && t.Priority > 3 },
	},
}

func chance(all bool) task.Chance {
	if all {
		return task.FullChance
	}
	return task.NoChance
}

// compareSearches checks that an incremental search through the summary index finds as many matches as a loop over all tasks.
func compareSearches(t reporter, r *replica, m *model) {
	t.Helper()
	for i, x := range expressions {
		for _, f := range []task.ListFilter{
			{Scan: 1 << 20}, {Scan: 3}, {Scan: 2, Backwards: true, Below: 1 << 62}, {Scan: 100, Queue: "a"}, {Scan: 100, Kind: "b"},
			{Scan: 100, States: []task.State{task.Pending, task.Scheduled}}, {Scan: 5, Below: m.lastID / 2},
		} {
			asked := m.liveWhere(func(l *modelTask) bool { return selects(f, l.Task) })
			want := slices.DeleteFunc(slices.Clone(asked), func(l *modelTask) bool { return !x.match(&l.Task) })
			name := fmt.Sprintf("expression %d, %+v", i, f)
			if p := x.poll(r.machine, &f); p != nil && f.Below == 0 {
				if all, match, known := p.Total(); known {
					same(t, name+": total", [2]uint64{all, match}, [2]uint64{uint64(len(asked)), uint64(len(want))})
				}
				same(t, name+": all", r.machine.Total(&f), uint64(len(asked)))
			}
			same(t, name, found(t, r.machine, f, x), [2]uint64{uint64(len(asked)), uint64(len(want))})
		}
	}
}

func (x *expression) poll(machine *task.Machine, f *task.ListFilter) *task.Poll {
	if x.chance == nil {
		return nil
	}
	p := machine.Poll(f)
	if p != nil {
		p.Ask(x.chance)
	}
	return p
}

// found returns how many tasks a search visits and how many match.
func found(t reporter, machine *task.Machine, f task.ListFilter, x expression) (n [2]uint64) {
	t.Helper()
	s := task.Search{ListFilter: f, Poll: x.poll(machine, &f), Tally: true}
	var portion task.Portion
	for {
		portion.Reset()
		next := machine.Search(&s, func(seen *task.Sight) bool {
			whole, _ := machine.Task(seen.ID)
			portion.Add(seen, true)
			copied := portion.At(portion.Len() - 1)
			copied.Fill()
			copied.FillPayload()
			same(t, "a copied task", copied.Task, whole)
			same(t, "its copy", portion.Task(portion.Len()-1), whole)
			seen.Fill()
			seen.FillPayload()
			same(t, "a task that is searched", seen.Task, whole)
			same(t, "its copy", seen.Copy(true), whole)
			if x.match(&seen.Task) {
				n[1]++
			}
			return true
		})
		if next == 0 {
			return [2]uint64{s.Visited, s.Sure + n[1]}
		}
		if f.Backwards {
			s.Below = next
		} else {
			s.After = next
		}
	}
}
