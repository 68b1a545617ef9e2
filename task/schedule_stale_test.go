package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
)

// TestScheduledBatchEndsWithAnAddedTask checks that the state loads at every point, and that the next tick fires, wherever the upgrade
// from level 5 falls.
func TestScheduledBatchEndsWithAnAddedTask(t *testing.T) {
	t.Parallel()
	for _, upgrade := range []string{"before the task is added", "before it ends", "after it has ended", "after the batch is removed"} {
		t.Run(upgrade, func(t *testing.T) {
			s := newStepping(t)
			at := func(point string) {
				if point == upgrade {
					s.apply(&task.RaiseFeatureLevel{Level: task.LevelScheduleHealth})
				}
			}
			next := s.clock + 60*second
			s.apply(&task.PutSchedule{
				Name: "s", Spec: task.ScheduleSpec{Expression: "@every 60s"}, Policy: task.SchedulePolicy{Grace: 60 * second},
				Group: &task.TaskGroup{Kind: task.BatchGroup, Tasks: []task.NewTask{{Queue: "q"}}}, Next: next, Due: next,
			})
			batch, first := s.fire().ID, s.next()
			at("before the task is added")
			s.write(first, task.JournalWrite{Kind: task.EntryChild, Name: "added", Child: &task.NewTask{Queue: "q", Batch: batch}})
			s.finish(first, task.OutcomeComplete, "")
			at("before it ends")
			s.finish(s.next(), task.OutcomeComplete, "")
			at("after it has ended")
			s.pass(48 * hour)
			_, kept := s.machine().Batch(batch)
			same(t, "the batch is kept", kept, false)
			at("after the batch is removed")
			schedule, _ := s.machine().Schedule("s")
			same(t, "unfinished runs", len(schedule.Live), 0)
		})
	}
}
