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
