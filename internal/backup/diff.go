package backup

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"math"
	"reflect"
	"slices"

	"github.com/rowlock/rowlock/store/extract"
	"github.com/rowlock/rowlock/task"
)

// The kinds of change between two backups.
const (
	Added    = "added"    // absent from the first backup
	Changed  = "changed"  // live in both backups, but different
	Finished = "finished" // live in the first backup, and in the history of the second
	Removed  = "removed"  // absent from the second backup, including its history
)

// Difference describes the changes from one backup to another. It covers the tasks that are live in
// at least one of them.
type Difference struct {
	Tasks     []TaskCount
	Examples  []TaskChange // the first changed tasks, up to the limit
	Queues    []Change
	Schedules []Change
	Unchanged uint64 // the number of live tasks that are identical in both
	More      uint64 // the number of changed tasks omitted from Examples
}

// TaskCount is the number of tasks in one queue that changed in the same way.
type TaskCount struct {
	Queue, Change string
	From, To      task.State // task.None if the task is absent from that backup
	Count         uint64
}

// TaskChange is a task that changed.
type TaskChange struct {
	ID            task.ID
	Queue, Change string
	From, To      task.State
	// Was and Is are the task, including its payload, in the first and second backup. Each is nil
	// if the task is absent from that backup.
	Was, Is *task.Task
}

// Change describes a change to a queue or a schedule, and lists the settings that differ.
type Change struct {
	Name, Change string
	Fields       []string
}

// Diff compares two states. It iterates over both in ID order, so its memory use does not depend on
// the number of tasks. The result includes both versions of up to limit changed tasks.
func Diff(ctx context.Context, a, b *extract.Source, limit int) (Difference, error) {
	d := &differ{limit: limit, counts: map[TaskCount]uint64{}, second: b}
	nextA, stopA := iter.Pull2(live(ctx, a))
	defer stopA()
	nextB, stopB := iter.Pull2(live(ctx, b))
	defer stopB()
	was, errA, moreA := nextA()
	is, errB, moreB := nextB()
	for moreA || moreB {
		if err := errors.Join(errA, errB); err != nil {
			return Difference{}, err
		}
		first := moreA && (!moreB || was.ID <= is.ID)
		second := moreB && (!moreA || is.ID <= was.ID)
		if err := d.compare(ctx, was, is, first, second); err != nil {
			return Difference{}, err
		}
		if first {
			was, errA, moreA = nextA()
		}
		if second {
			is, errB, moreB = nextB()
		}
	}
	return d.finish(a, b)
}

// live iterates over a state's live tasks in ID order.
func live(ctx context.Context, s *extract.Source) iter.Seq2[*task.Task, error] {
	stopped := errors.New("iteration stopped")
	return func(yield func(*task.Task, error) bool) {
		_, err := s.Tasks(ctx, extract.Selection{}, func(t *task.Task) error {
			if !yield(t, nil) {
				return stopped
			}
			return nil
		})
		if err != nil && !errors.Is(err, stopped) {
			yield(nil, err)
		}
	}
}

// differ accumulates a Difference.
type differ struct {
	Difference
	limit  int
	counts map[TaskCount]uint64
	second *extract.Source
}

// compare compares the next task. first and second report in which of the two states it is live.
func (d *differ) compare(ctx context.Context, was, is *task.Task, first, second bool) error {
	switch {
	case !first:
		d.record(TaskChange{ID: is.ID, Queue: is.Queue, Change: Added, To: is.State, Is: is})
	case !second:
		return d.recordDeparted(ctx, was)
	case reflect.DeepEqual(was, is):
		d.Unchanged++
	default:
		d.record(TaskChange{ID: is.ID, Queue: is.Queue, Change: Changed, From: was.State, To: is.State, Was: was, Is: is})
	}
	return nil
}

func (d *differ) record(c TaskChange) {
	d.counts[TaskCount{Queue: c.Queue, Change: c.Change, From: c.From, To: c.To}]++
	if len(d.Examples) < d.limit {
		d.Examples = append(d.Examples, c)
	} else {
		d.More++
	}
}

// recordDeparted records whether a task that is live only in the first state has finished or was
// removed.
func (d *differ) recordDeparted(ctx context.Context, was *task.Task) error {
	gone, err := d.second.Tasks(ctx, extract.Selection{IDs: []task.ID{was.ID}}, func(is *task.Task) error {
		d.record(TaskChange{ID: was.ID, Queue: was.Queue, Change: Finished, From: was.State, To: is.State, Was: was, Is: is})
		return nil
	})
	if len(gone) > 0 {
		d.record(TaskChange{ID: was.ID, Queue: was.Queue, Change: Removed, From: was.State, Was: was})
	}
	return err
}

// finish sorts the task counts and compares the queues and schedules.
func (d *differ) finish(a, b *extract.Source) (Difference, error) {
	for c, n := range d.counts {
		c.Count = n
		d.Tasks = append(d.Tasks, c)
	}
	slices.SortFunc(d.Tasks, func(x, y TaskCount) int {
		return cmp.Or(cmp.Compare(x.Queue, y.Queue), cmp.Compare(x.Change, y.Change), cmp.Compare(x.From, y.From), cmp.Compare(x.To, y.To))
	})
	ma, err := a.Machine()
	if err != nil {
		return Difference{}, err
	}
	mb, err := b.Machine()
	if err != nil {
		return Difference{}, err
	}
	if d.Queues, err = compare(queuesOf(ma.View()), queuesOf(mb.View())); err != nil {
		return Difference{}, err
	}
	d.Schedules, err = compare(schedulesOf(ma.View()), schedulesOf(mb.View()))
	return d.Difference, err
}

// queuesOf returns the mode and settings of each queue.
func queuesOf(state task.View) map[string]any {
	out := map[string]any{}
	for _, q := range state.Queues("", math.MaxInt) {
		out[q.Name] = struct {
			Mode     task.QueueMode
			Settings task.QueueSettings
		}{q.Mode, q.Settings}
	}
	return out
}

// schedulesOf returns the definition of each schedule, without its progress.
func schedulesOf(state task.View) map[string]any {
	out := map[string]any{}
	for _, s := range state.Schedules("", "", math.MaxInt) {
		out[s.Name] = struct {
			Spec     task.ScheduleSpec
			Policy   task.SchedulePolicy
			Template task.NewTask
			Paused   bool
		}{s.Spec, s.Policy, s.Template, s.Paused}
	}
	return out
}

// compare returns the changes between two sets of named values, sorted by name.
func compare(a, b map[string]any) ([]Change, error) {
	var out []Change
	for name, old := range a {
		now, ok := b[name]
		switch {
		case !ok:
			out = append(out, Change{Name: name, Change: Removed})
		case !reflect.DeepEqual(old, now):
			fields, err := Fields(old, now)
			if err != nil {
				return nil, err
			}
			c := Change{Name: name, Change: Changed}
			for _, f := range fields {
				c.Fields = append(c.Fields, f.String())
			}
			out = append(out, c)
		}
	}
	for name := range b {
		if _, ok := a[name]; !ok {
			out = append(out, Change{Name: name, Change: Added})
		}
	}
	slices.SortFunc(out, func(x, y Change) int { return cmp.Compare(x.Name, y.Name) })
	return out, nil
}
