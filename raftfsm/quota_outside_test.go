package raftfsm

import (
	"fmt"
	"testing"
	"time"

	"github.com/rowlock/rowlock/task"
)

// outsideFixture has running tasks in the queue "q", and a schedule in the queue "b.cron".
type outsideFixture struct {
	*turnsFixture
	quotas *quotaGuard
}

func newOutsideFixture(t *testing.T, pattern string, limits task.QuotaLimits) outsideFixture {
	f := newTurnsFixture(t, 0)
	f.now = time.Unix(1, 0)
	g := f.withQuota(task.QuotaLimits{Schedules: 9})
	f.apply(task.PutQuota(pattern, limits, "", task.AnyRevision),
		&task.PutSchedule{Name: "s", Spec: task.ScheduleSpec{Expression: "* * * * *"}, Template: task.NewTask{Queue: "b.cron"}, Next: 60e6})
	return outsideFixture{f, g}
}

func (f outsideFixture) tickWaits() bool {
	fire := &task.FireSchedules{Ticks: []task.ScheduleTick{{Schedule: "s"}}}
	f.quotas.delayTicks(func() []task.Command { return []task.Command{fire} })()
	return fire.Ticks[0].OverQuota
}

// fill lets the first running task add tasks to "b.inbox" until the quota is at 300% of a limit.
func (f outsideFixture) fill(pattern string, limit task.QuotaLimit, command func(task.LeaseRef, task.NewTask) task.Command) {
	f.t.Helper()
	lease := task.LeaseRef{ID: 1, Token: f.leases[0].Leased[0].Token}
	for i := range 1000 {
		quota, _ := f.guard.replica.machine.View().Quota(pattern)
		if full := quota.Describe(limit); full.Percent() >= 300 {
			return
		}
		key := fmt.Sprint(i)
		t := task.NewTask{Queue: "b.inbox", Payload: make([]byte, 1000), UniqueKey: key, UniqueWindow: 1e12, FairKey: key}
		t.Follow(lease)
		c := command(lease, t)
		admission, _, err := f.quotas.admit([]task.Command{c})
		if err == nil {
			f.apply(c)
		}
		admission.Release(false)
		f.now = f.now.Add(time.Minute)
	}
	f.t.Fatal("the quota did not fill")
}

func TestOnlyAQuotasOwnWorkStopsItsSchedules(t *testing.T) {
	for name, command := range map[string]func(task.LeaseRef, task.NewTask) task.Command{
		"follow-up": func(_ task.LeaseRef, t task.NewTask) task.Command { return &task.Enqueue{Tasks: []task.NewTask{t}} },
		"workflow": func(_ task.LeaseRef, t task.NewTask) task.Command {
			t.Ref = "a"
			return &task.EnqueueGraph{Tasks: []task.NewTask{t}}
		},
		"child": func(l task.LeaseRef, t task.NewTask) task.Command {
			return &task.WriteJournal{Writes: []task.JournalWrite{{ID: l.ID, Token: l.Token, Kind: task.EntryChild, Name: t.UniqueKey, Child: &t}}}
		},
		"message": func(_ task.LeaseRef, t task.NewTask) task.Command {
			return &task.Signal{Queue: t.Queue, UniqueKey: t.UniqueKey, Name: "m", MessageID: "1", Start: &t}
		},
	} {
		for limit, limits := range map[task.QuotaLimit]task.QuotaLimits{
			task.LimitPayloads: {PayloadBytes: 10_000}, task.LimitMemory: {MemoryBytes: 20_000},
		} {
			for pattern, want := range map[string]bool{"b*": false, "*": true} {
				f := newOutsideFixture(t, pattern, limits)
				f.fill(pattern, limit, command)
				if got := f.tickWaits(); got != want {
					t.Errorf("%s, %s of quota %q: the tick waits: got %t, want %t", name, limit, pattern, got, want)
				}
			}
		}
	}
}

func TestOutsideTasksStopCountingWhenTheyEnd(t *testing.T) {
	f := newOutsideFixture(t, "b*", task.QuotaLimits{PayloadBytes: 10_000})
	f.fill("b*", task.LimitPayloads, func(_ task.LeaseRef, t task.NewTask) task.Command { return &task.Enqueue{Tasks: []task.NewTask{t}} })
	f.apply(&task.Enqueue{Tasks: []task.NewTask{{Queue: "b.own", Payload: make([]byte, 12_000)}}})
	if f.tickWaits() {
		t.Error("the tick waits although the quota's own tasks use only 120%")
	}
	f.apply(&task.PurgeQueue{Queue: "b.inbox"}, &task.Tick{}, &task.Enqueue{Tasks: []task.NewTask{{Queue: "b.own", Payload: make([]byte, 1000)}}})
	if !f.tickWaits() {
		t.Error("the tick fires although the quota's own tasks use 130%")
	}
}
