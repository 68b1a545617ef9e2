package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
)

// atLevels runs a test below LevelCorrected, where the old behavior must be preserved, and again at that level.
func atLevels(t *testing.T, test func(d *direct, corrected bool)) {
	for _, level := range []uint32{task.LevelFeatures, task.LevelCorrected} {
		t.Run(map[bool]string{false: "earlier", true: "corrected"}[level >= task.LevelCorrected], func(t *testing.T) {
			d := newDirect(t)
			d.do(&task.RaiseFeatureLevel{Level: level})
			test(d, level >= task.LevelCorrected)
		})
	}
}

func (d *direct) session(queue string) uint64 {
	return uint64(d.do(&task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: queue, Weight: 1}}})[0].Items[0].ID)
}

// put creates a schedule that fires every minute, starting at the next minute.
func (d *direct) put(policy task.SchedulePolicy, of task.NewTask) {
	policy.Grace = 60 * second
	next := d.clock + 60*second
	d.do(&task.PutSchedule{Name: "s", Spec: task.ScheduleSpec{Expression: "@every 60s"}, Policy: policy, Template: of, Next: next, Due: next})
}

// fire fires the schedule's next tick.
func (d *direct) fire() task.Item {
	s, _ := d.view().Schedule("s")
	d.clock = max(d.clock, s.Next)
	next := s.Next + 60*second
	return d.do(&task.FireSchedules{Ticks: []task.ScheduleTick{{Schedule: "s", Revision: s.Revision, Nominal: s.Next, Next: next, Due: next}}})[0].Items[0]
}

// TestPriorityAgesFromReady checks that aging ignores time spent waiting for the run time or a backoff, and that a released lease does not
// reset it.
func TestPriorityAgesFromReady(t *testing.T) {
	atLevels(t, func(d *direct, corrected bool) {
		d.do(&task.SetQueue{Queue: "q", Fields: task.FieldPriorityAging, Settings: task.QueueSettings{PriorityAging: 10 * second}})
		d.enqueue(1, task.NewTask{Queue: "q", Kind: "delayed", Delay: hour})
		d.clock += hour - second
		d.enqueue(1, task.NewTask{Queue: "q", Kind: "urgent", Priority: 5})
		d.clock += second
		d.do(&task.Tick{})
		w := d.session("q")
		want := map[bool]string{false: "delayed", true: "urgent"}[corrected]
		first := d.do(&task.Lease{Session: w, Max: 1})[0].Leased[0]
		if first.Kind != want {
			t.Errorf("the first one is %s, want %s", first.Kind, want)
		}
		d.do(&task.Finish{Outcomes: []task.Outcome{{ID: first.ID, Token: first.Token}}})
		if !corrected {
			return
		}
		d.clock += 100 * second
		again := d.do(&task.Lease{Session: w, Max: 1})[0].Leased[0]
		d.do(&task.Finish{Outcomes: []task.Outcome{{ID: again.ID, Token: again.Token, Kind: task.OutcomeRelease}}})
		d.enqueue(1, task.NewTask{Queue: "q", Kind: "urgent", Priority: 9})
		d.reload()
		if got := d.do(&task.Lease{Session: w, Max: 1})[0].Leased[0].Kind; got != "delayed" {
			t.Errorf("after 100 s and a released lease, the first task is %s, want %v", got, "delayed")
		}
	})
}

// TestCatchUpIgnoresOverlap checks that each catch-up tick creates a task although the previous tick's task is live.
func TestCatchUpIgnoresOverlap(t *testing.T) {
	atLevels(t, func(d *direct, corrected bool) {
		d.put(task.SchedulePolicy{Misfire: task.MisfireCatchUp, CatchUp: 3}, task.NewTask{Queue: "q"})
		d.clock += hour
		for range 3 {
			d.fire()
		}
		if got, want := d.queue("q").Live[task.Pending], map[bool]uint64{false: 1, true: 3}[corrected]; got != want {
			t.Errorf("three late ticks made %d tasks, want %d", got, want)
		}
	})
}

// TestRefusedTickCancelsNothing checks that a tick whose task the queue refuses does not cancel the schedule's earlier tasks.
func TestRefusedTickCancelsNothing(t *testing.T) {
	full := &task.SetQueue{Queue: "q", Fields: task.FieldMaxTasks, Settings: task.QueueSettings{MaxTasks: 1}}
	for name, x := range map[string]struct {
		overlap task.OverlapPolicy
		of      task.NewTask
		before  task.Command
		code    task.Code // of the second tick
	}{
		"terminate, draining": {task.OverlapTerminate, task.NewTask{Queue: "q"}, &task.SetQueueMode{Queue: "q", Mode: task.QueueDraining}, task.Draining},
		"cancel, draining":    {task.OverlapCancel, task.NewTask{Queue: "q"}, &task.SetQueueMode{Queue: "q", Mode: task.QueueDraining}, task.Draining},
		"a window goes on":    {task.OverlapTerminate, task.NewTask{Queue: "q", UniqueKey: "k", UniqueWindow: hour}, &task.Tick{}, task.UniqueTaken},
		"full with its own":   {task.OverlapTerminate, task.NewTask{Queue: "q"}, full, task.OK},
		"has the key itself":  {task.OverlapTerminate, task.NewTask{Queue: "q", UniqueKey: "k"}, full, task.OK},
	} {
		t.Run(name, func(t *testing.T) {
			atLevels(t, func(d *direct, corrected bool) {
				d.put(task.SchedulePolicy{Overlap: x.overlap}, x.of)
				w := d.session("q")
				id := d.fire().ID
				d.do(&task.Lease{Session: w, Max: 1})
				d.do(x.before)
				got := d.fire()
				first, live := d.view().Task(id)
				runs := live && first.State == task.Running && !d.view().IsStopping(id)
				if want := corrected && x.code != task.OK; runs != want {
					t.Errorf("the first task goes on: %v, want %v", runs, want)
				}
				if corrected && got.Code != x.code {
					t.Errorf("the second tick: %v, want %v", got.Code, x.code)
				}
			})
		})
	}
}

// TestTriggerFiresWhilePaused checks that a pause holds back regular ticks but not manual triggers.
func TestTriggerFiresWhilePaused(t *testing.T) {
	for _, overlap := range []task.OverlapPolicy{task.OverlapQueueOne, task.OverlapCancel} {
		atLevels(t, func(d *direct, corrected bool) {
			d.put(task.SchedulePolicy{Overlap: overlap}, task.NewTask{Queue: "q"})
			w := d.session("q")
			d.do(&task.TriggerSchedule{Name: "s"})
			l := d.do(&task.Lease{Session: w, Max: 1})[0].Leased[0]
			d.do(&task.SetSchedulePaused{Name: "s", Paused: true}, &task.TriggerSchedule{Name: "s"}) // queued after the first task
			d.do(&task.Finish{Outcomes: []task.Outcome{{ID: l.ID, Token: l.Token}}})
			d.settle()
			if got, want := d.queue("q").Live[task.Pending], uint64(b2i(corrected)); got != want {
				t.Errorf("%d tasks were made after the first one, want %d", got, want)
			}
			if corrected {
				return
			}
			d.do(&task.RaiseFeatureLevel{Level: task.LevelCorrected})
			d.settle()
			if got := d.queue("q").Live[task.Pending]; got != 1 {
				t.Errorf("once the level is raised there are %d tasks, want 1", got)
			}
		})
	}
}

// TestRefusalIsNotRemembered checks that a retry of a refused request is applied again, and a retry of a partly successful request is not.
func TestRefusalIsNotRemembered(t *testing.T) {
	atLevels(t, func(d *direct, corrected bool) {
		call := func(id string, tasks ...task.NewTask) []task.Item {
			return d.do(&task.Request{ID: id, Command: &task.Enqueue{Tasks: tasks}})[0].Items
		}
		d.do(&task.SetQueueMode{Queue: "q", Mode: task.QueueDraining})
		for _, id := range []string{"refused", "in part"} {
			tasks := []task.NewTask{{Queue: "q"}}
			if id == "in part" {
				tasks = append(tasks, task.NewTask{Queue: "r"})
			}
			if got := call(id, tasks...)[0].Code; got != task.Draining {
				t.Fatalf("%s: %v, want %v", id, got, task.Draining)
			}
		}
		d.do(&task.SetQueueMode{Queue: "q"})
		if got, want := call("refused", task.NewTask{Queue: "q"})[0].Code, map[bool]task.Code{false: task.Draining}[corrected]; got != want {
			t.Errorf("repeated: %v, want %v", got, want)
		}
		call("refused", task.NewTask{Queue: "q"})
		call("in part", task.NewTask{Queue: "q"}, task.NewTask{Queue: "r"})
		if q, r := d.queue("q").Enqueued, d.queue("r").Enqueued; q != uint64(b2i(corrected)) || r != 1 {
			t.Errorf("%d tasks were made in the queue that drained, and %d in the other", q, r)
		}
	})
}

// TestTimeToLiveCountsFromRunTime checks that a delayed or postponed task does not expire before it can start.
func TestTimeToLiveCountsFromRunTime(t *testing.T) {
	atLevels(t, func(d *direct, corrected bool) {
		enqueue := func(t task.NewTask) task.ID { return d.do(&task.Enqueue{Tasks: []task.NewTask{t}})[0].Items[0].ID }
		delayed := enqueue(task.NewTask{Queue: "q", Delay: hour, TTL: second})
		off := enqueue(task.NewTask{Queue: "q", TTL: 2 * second})
		debounced := task.NewTask{Queue: "q", UniqueKey: "u", UniqueMode: task.UniqueDebounce, Delay: hour, TTL: second}
		first := enqueue(debounced)
		d.clock += second / 2
		d.do(&task.Reschedule{ID: off, Delay: hour, Priority: task.KeepPriority})
		enqueue(debounced)
		d.reload()
		for _, x := range []struct {
			after task.Duration
			want  task.State
		}{{hour - second, task.Scheduled}, {second, task.Pending}, {2 * second, task.DeadLetter}} {
			d.clock += x.after
			d.do(&task.Tick{})
			for _, id := range []task.ID{delayed, off, first} {
				got, _ := d.view().Task(id)
				if want := x.want; corrected && got.State != want || !corrected && got.State != task.DeadLetter {
					t.Errorf("%v later task %v is %v, want %v", goDuration(x.after), id, got.State, want)
				}
			}
		}
	})
}
