package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
)

// TestActivityCountsTransitions checks the activity totals. Time spent waiting for the run time does not count as waiting for a worker.
func TestActivityCountsTransitions(t *testing.T) {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: task.LevelCorrected})
	d.enqueue(2, task.NewTask{Queue: "q", Delay: hour, MaxAttempts: 1})
	d.clock += hour
	d.do(&task.Tick{})
	d.clock += 10 * second
	leased := d.do(&task.Lease{Session: d.session("q"), Max: 2})[0].Leased
	d.clock += 3 * second
	d.do(&task.Finish{Outcomes: []task.Outcome{{ID: leased[0].ID, Token: leased[0].Token}, {ID: leased[1].ID, Token: leased[1].Token, Kind: task.OutcomeFail}}})
	d.enqueue(3, task.NewTask{Queue: "other"})

	a := d.machine().Activity()
	if a.Enqueued != 5 || a.Completed != 1 || a.Failed != 1 || a.DeadLettered != 1 {
		t.Errorf("%d enqueued, %d completed, %d failed, %d dead letters", a.Enqueued, a.Completed, a.Failed, a.DeadLettered)
	}
	if a.Live[task.Pending] != 3 || a.Live[task.DeadLetter] != 1 || a.OldestAt != d.clock {
		t.Errorf("live tasks %v, oldest enqueued at %d, clock %d", a.Live, a.OldestAt, d.clock)
	}
	about := func(what string, durations task.Durations, want task.Duration) {
		if got := durations.Percentile(50); durations.Count() != 2 || got < want*7/8 || got > want*9/8 {
			t.Errorf("%d %s, half of them up to %d µs, want %d", durations.Count(), what, got, want)
		}
	}
	about("waited", a.Waited, 10*second)
	about("ran", a.Ran, 3*second)
}
