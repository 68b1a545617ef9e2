package task_test

import (
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
)

// instalments returns a schedule that runs three times, unless two runs in a row fail.
func instalments(now task.Time) *task.PutSchedule {
	return &task.PutSchedule{
		Name:     "s",
		Spec:     task.ScheduleSpec{Expression: "@every 60s"},
		Policy:   task.SchedulePolicy{Grace: hour, Overlap: task.OverlapAllow, MaxRuns: 3, MaxFailures: 2},
		Template: task.NewTask{Queue: "q", Kind: "collect"},
		Next:     now/second*second + 60*second,
	}
}

func TestEditKeepsTheCountOfRuns(t *testing.T) {
	rename := func(c *task.PutSchedule) { c.Template.Kind = "renamed" }
	move := func(c *task.PutSchedule) { c.Spec.Expression = "@every 2m" }
	for name, c := range map[string]struct {
		runs string                  // c for a run that completes, f for one that fails
		edit func(*task.PutSchedule) // nil resumes the schedule
		more int
	}{
		"a new kind":                  {"cc", rename, 1},
		"new times":                   {"cc", move, 1},
		"a lower limit":               {"cc", func(c *task.PutSchedule) { c.Policy.MaxRuns = 2 }, 0},
		"a fix after failures":        {"ff", rename, 1},
		"resumed after failures":      {"ff", nil, 1},
		"used up, and a new kind":     {"ccc", rename, 0},
		"used up, and a jitter":       {"ccc", func(c *task.PutSchedule) { c.Spec.Jitter = second }, 0},
		"used up, and a higher limit": {"ccc", func(c *task.PutSchedule) { c.Policy.MaxRuns = 5 }, 2},
		"used up, and new times":      {"ccc", move, 3},
		"used up, and resumed":        {"ccc", nil, 3},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScheduling(t, task.QueueSettings{})
			s.apply(instalments(s.clock))
			for _, run := range c.runs {
				s.fire()
				s.runNext("q", map[rune]task.OutcomeKind{'c': task.OutcomeComplete, 'f': task.OutcomeFailPermanent}[run])
			}

			if put := instalments(s.clock); c.edit == nil {
				s.apply(&task.SetSchedulePaused{Name: "s", Next: put.Next})
			} else {
				c.edit(put)
				s.apply(put)
			}
			more := 0
			for got, _ := s.view().Schedule("s"); got.Next != 0 && more < 9; got, _ = s.view().Schedule("s") {
				same(t, "failures", got.Failures, 0)
				s.fire()
				more++
			}
			same(t, "further runs", more, c.more)
		})
	}
}

// TestEditsMatchTheModel edits, pauses and resumes a schedule between its runs, and checks the prediction of each edit.
func TestEditsMatchTheModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := newGroup(2)
		r := random{t, g.model}
		g.apply(t, 1,
			&task.RaiseFeatureLevel{Level: some(r, "level", task.SupportedLevel, task.SupportedLevel, keptRunsLevel-1)},
			&task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}},
			instalments(g.clock))
		for range r.number("entries", 5, 30) {
			put := instalments(g.clock)
			switch s := g.model.schedule("s"); r.number("command", 0, 5) {
			case 0, 1:
				put.Policy.MaxRuns = uint32(r.number("max runs", 0, 3))
				put.Policy.Overlap = some(r, "overlap", task.OverlapAllow, task.OverlapQueueOne)
				put.Spec.Expression = some(r, "expression", "@every 60s", "@every 60s", "@every 2m")
				put.Spec.Jitter = some(r, "jitter", 0, second)
				put.Paused = r.number("paused", 0, 7) == 7
				runs, ended := g.replicas[0].machine.View().ProgressAfter(put)
				g.apply(t, 1, put)
				same(t, "prediction", fmt.Sprint(runs, ended), fmt.Sprint(s.Runs, s.Ended))
			case 2:
				g.apply(t, 1, &task.SetSchedulePaused{Name: "s", Next: put.Next})
			default:
				g.clock = max(g.clock, s.Next)
				tick := task.ScheduleTick{Schedule: "s", Revision: s.Revision, Nominal: s.Next, Next: s.Next + 60*second}
				if s.Next != 0 {
					g.apply(t, 1, &task.FireSchedules{Ticks: []task.ScheduleTick{tick}}, &task.Lease{Session: 1, Max: 5})
				}
				g.apply(t, 1, r.work(), &task.Tick{})
			}
			g.check(t)
		}
	})
}
