package task_test

import (
	"testing"
	"time"

	"github.com/rowlock/rowlock/task"
)

func TestLeaseReportsHowLongTheHandlerWasNotReached(t *testing.T) {
	const hour = task.Duration(time.Hour / time.Microsecond)
	unreached := task.Outcome{Kind: task.OutcomeSnooze, Delay: 1, Data: []byte("no such argument")}
	tests := []struct {
		name     string
		level    uint32
		outcomes []task.Outcome // an hour apart; an empty one is a timeout
		want     task.Duration
	}{
		{name: "an old task", level: 9},
		{name: "consecutive snoozes", level: 9, outcomes: []task.Outcome{unreached, unreached}, want: 2 * hour},
		{name: "a handler's snooze", level: 9, outcomes: []task.Outcome{unreached, {Kind: task.OutcomeSnooze, Delay: 1}}},
		{name: "after a failure", level: 9, outcomes: []task.Outcome{unreached, {Kind: task.OutcomeFail}, unreached}, want: hour},
		{name: "after a timeout", level: 9, outcomes: []task.Outcome{unreached, {}}},
		{name: "level 8", level: 8, outcomes: []task.Outcome{unreached, unreached}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			d := newDirect(t)
			d.do(&task.RaiseFeatureLevel{Level: tt.level})
			d.enqueue(1, task.NewTask{Queue: "q", Kind: "a", Timeout: hour / 2})
			session := d.session("q")
			pass := func(by task.Duration) {
				d.clock += by
				d.do(&task.Tick{})
				d.checkpointAndRestart()
			}
			lease := func() task.Leased { return d.do(&task.Lease{Session: session, Max: 1})[0].Leased[0] }
			pass(1000 * hour)
			for _, o := range tt.outcomes {
				l := lease()
				if o.Kind == task.OutcomeComplete {
					pass(hour)
				} else {
					o.ID, o.Token = l.ID, l.Token
					d.do(&task.Finish{Outcomes: []task.Outcome{o}})
				}
				pass(hour)
			}
			if got := lease().UnreachedFor; got != tt.want {
				t.Errorf("UnreachedFor = %d, want %d", got, tt.want)
			}
		})
	}
}

// TestUnreachedTasksFollowAnOutage takes a queue through an outage of its handler and the recovery. The index is checked after each step.
func TestUnreachedTasksFollowAnOutage(t *testing.T) {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: 9})
	d.enqueue(3, task.NewTask{Queue: "q", Kind: "a"})
	session, began := d.session("q"), d.clock
	lease := func() task.Leased { return d.do(&task.Lease{Session: session, Max: 1})[0].Leased[0] }
	finish := func(l task.Leased, kind task.OutcomeKind, delay task.Duration, data string) {
		d.do(&task.Finish{Outcomes: []task.Outcome{{ID: l.ID, Token: l.Token, Kind: kind, Delay: delay, Data: []byte(data)}}})
	}
	pass := func(by task.Duration) {
		d.clock += by
		d.do(&task.Tick{})
	}
	expect := func(step, queue string, want task.ID) {
		t.Helper()
		got := d.view().UnreachedTasks(queue, d.clock)
		if got.ID != want || want != 0 && got.OldestAt > began {
			t.Errorf("%s: got %+v, want task %v", step, got, want)
		}
		if problems := d.machine().Check(1); len(problems) > 0 {
			t.Errorf("%s: %v", step, problems)
		}
	}
	first, next, limited := lease(), lease(), lease()
	finish(limited, task.OutcomeSnooze, 3600*second, "")
	expect("a limit", "q", 0)
	finish(first, task.OutcomeSnooze, 100*second, "503")
	finish(next, task.OutcomeSnooze, 100*second, "503")
	expect("postponed", "q", first.ID)
	d.checkpointAndRestart()
	expect("after a restart", "q", first.ID)
	pass(100 * second)
	expect("pending again", "q", first.ID)
	retry := lease()
	expect("a retry has just started", "q", retry.ID)
	pass(task.UnreachedGrace)
	expect("the retry keeps running", "q", 0)
	finish(retry, task.OutcomeComplete, 0, "")
	expect("the other task waits for its turn", "q", 0)

	last := lease()
	finish(last, task.OutcomeSnooze, 100*second, "503")
	expect("a second outage", "q", last.ID)
	d.do(&task.Move{IDs: []task.ID{last.ID}, Queue: "other"})
	expect("moved away", "q", 0)
	expect("moved here", "other", last.ID)
	d.do(&task.Cancel{IDs: []task.ID{last.ID}})
	expect("cancelled", "other", 0)
}

func TestDueSinceExcludesTheDelay(t *testing.T) {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: 9})
	d.enqueue(1, task.NewTask{Queue: "q", Kind: "delayed", Delay: 100 * second})
	if got := d.view().DueSince("q"); got != 0 {
		t.Errorf("during the delay: got %d, want 0", got)
	}
	d.clock += 60 * second
	d.enqueue(1, task.NewTask{Queue: "q", Kind: "plain"})
	want := d.clock
	d.clock += 50 * second
	d.do(&task.Tick{})
	if got := d.view().DueSince("q"); got != want {
		t.Errorf("got %d, want %d, when the task without a delay was enqueued", got, want)
	}
}
