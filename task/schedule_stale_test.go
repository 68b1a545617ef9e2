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
			_, kept := s.view().Batch(batch)
			same(t, "the batch is kept", kept, false)
			at("after the batch is removed")
			schedule, _ := s.view().Schedule("s")
			same(t, "unfinished runs", len(schedule.Live), 0)
		})
	}
}

// TestOutageOfAnImportedJobLeavesOneDeadLetter lets more runs expire than a schedule records, before and after a success.
func TestOutageOfAnImportedJobLeavesOneDeadLetter(t *testing.T) {
	t.Parallel()
	const ticks = task.KeptRuns + 5
	for _, c := range []struct {
		label string
		level uint32
		dead  uint64 // per outage
	}{{task.ImportLabel, task.SupportedLevel, 1}, {"team", task.SupportedLevel, ticks}, {task.ImportLabel, task.LevelScheduleHealth, ticks}} {
		s := newStepping(t)
		s.apply(&task.RaiseFeatureLevel{Level: c.level})
		next := s.clock + 60*second
		s.apply(&task.PutSchedule{
			Name: "s", Spec: task.ScheduleSpec{Expression: "@every 60s"}, Policy: task.SchedulePolicy{Grace: 60 * second}, Next: next, Due: next,
			Template: task.NewTask{Queue: "q", TTL: 30 * second, Labels: []task.Label{{Key: c.label, Value: "a"}}},
		})
		for outage := range uint64(2) {
			for range ticks {
				s.fire()
				s.pass(31 * second)
			}
			q, _ := s.view().Queue("q")
			same(t, "dead letters", q.Live[task.DeadLetter], (outage+1)*c.dead)
			s.fire()
			s.finish(s.next(), task.OutcomeComplete, "")
		}
	}
}

// growRun starts a scheduled batch whose only task adds n and completes. Queue "other" already has a task with the unique key "k".
func growRun(t *testing.T, level uint32, policy task.SchedulePolicy, n task.NewTask) (d *direct, added task.ID) {
	d = newDirect(t)
	group := &task.TaskGroup{Kind: task.BatchGroup, Tasks: []task.NewTask{{Queue: "q"}}}
	d.do(&task.RaiseFeatureLevel{Level: level}, &task.PutSchedule{Name: "s", Policy: policy, Group: group})
	n.Batch = d.created(&task.TriggerSchedule{Name: "s"})
	d.add(task.NewTask{Queue: "other", UniqueKey: "k"})
	d.session("q")
	first := d.leaseAll()[0]
	n.AddedBy = task.LeaseRef{ID: first.ID, Token: first.Token}
	added = d.do(&task.Enqueue{Tasks: []task.NewTask{n}})[0].Items[0].ID
	d.end(first.ID, task.OutcomeComplete, 0)
	return d, added
}

func TestScheduledBatchEndsWithAJoinedTask(t *testing.T) {
	for level, stale := range map[uint32]int{10: 1, 11: 0} {
		d, _ := growRun(t, level, task.SchedulePolicy{}, task.NewTask{Queue: "other", UniqueKey: "k", UniqueMode: task.UniqueReturn})
		d.runNext("other", task.OutcomeComplete)
		d.checkpointAndRestart()
		schedule, _ := d.view().Schedule("s")
		same(t, "unfinished runs", len(schedule.Live), stale)

		results := d.do(&task.RaiseFeatureLevel{Level: grownRunsLevel}, &task.TriggerSchedule{Name: "s"})
		same(t, "the next tick", results[1].Items[0].Code, task.OK)
		d.checkInvariants()
	}
}

func TestTerminateCancelsAddedTasks(t *testing.T) {
	for level, want := range map[uint32]task.State{10: task.Pending, 11: task.Cancelled} {
		d, added := growRun(t, level, task.SchedulePolicy{Overlap: task.OverlapTerminate}, task.NewTask{Queue: "q"})
		d.do(&task.TriggerSchedule{Name: "s"}, &task.Tick{})
		d.expectPlace(added, "q", want)
	}
}
