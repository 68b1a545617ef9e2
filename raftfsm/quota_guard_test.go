package raftfsm

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/raftfsm/calendar"
	"github.com/rowlock/rowlock/task"
)

// withQuota puts the queue of a turnsFixture under a quota, and returns a guard that uses the fixture's clock.
func (f *turnsFixture) withQuota(limits task.QuotaLimits) *quotaGuard {
	f.apply(task.PutQuota("q*", limits, "", task.AnyRevision))
	f.guard.replica.metered.Store(true)
	g := f.guard.quotas
	g.now = f.guard.steps.now
	return g
}

func refusedLimit(err error) task.QuotaLimit {
	if e, ok := errors.AsType[*task.QuotaError](err); ok {
		return e.Limit
	}
	return ""
}

func TestRequestsInFlightCountTowardAQuota(t *testing.T) {
	g := newTurnsFixture(t, 0).withQuota(task.QuotaLimits{PayloadBytes: 1500})
	large := func() []task.Command {
		return []task.Command{&task.EnqueueGraph{Tasks: []task.NewTask{{Queue: "q", Payload: make([]byte, 1000)}}}}
	}
	first, _, err := g.admit(large())
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := g.admit(large()); refusedLimit(err) != task.LimitPayloads {
		t.Errorf("a concurrent request: got %v, want the limit on payloads", err)
	}
	first.Release(true)
	if _, _, err := g.admit(large()); err != nil {
		t.Errorf("after the first request has failed: got %v, want success", err)
	}
}

func TestRetriesAndImportsCountTowardTheRate(t *testing.T) {
	f := newTurnsFixture(t, 0)
	f.end(1, task.OutcomeFailPermanent)
	operation := f.apply(&task.StartOperation{Plan: task.OperationPlan{Action: task.OperationRetry, States: []task.State{task.DeadLetter}}})
	g := f.withQuota(task.QuotaLimits{Rate: task.Rate{Tasks: 1, Per: 1e6}})
	for _, c := range []task.Command{
		&task.Retry{IDs: []task.ID{1}},
		&task.Rewind{ID: 1},
		&task.CompleteStep{ID: 1},
		&task.Correct{ID: 1, Retry: true},
		&task.StepOperation{ID: operation[0].Items[0].ID, Tasks: []task.OperationTask{{ID: 1, State: task.DeadLetter}}},
		&task.ImportTasks{Tasks: []task.ImportedTask{{NewTask: task.NewTask{Queue: "q2"}}}},
	} {
		f.now = f.now.Add(time.Second)
		_, _, first := g.admit([]task.Command{c})
		if _, _, second := g.admit([]task.Command{c}); first != nil || refusedLimit(second) != task.LimitRate {
			t.Errorf("%T twice in a second: got %v and %v, want success and the rate", c, first, second)
		}
	}
}

func TestProducersCannotUseUpTheRateOfChildren(t *testing.T) {
	f := newTurnsFixture(t, 0)
	g := f.withQuota(task.QuotaLimits{Rate: task.Rate{Tasks: 1, Per: 1e6}})
	if _, _, err := g.admit([]task.Command{enqueue("q", 500)}); err != nil {
		t.Fatal(err)
	}
	admitted := 0
	for range 20 {
		child := &task.NewTask{Queue: "q"}
		if _, _, err := g.admit([]task.Command{&task.WriteJournal{Writes: []task.JournalWrite{{ID: 1, Child: child}}}}); err != nil {
			t.Fatal(err)
		}
		if !child.IsRefused() {
			admitted++
		}
	}
	if admitted != 1 {
		t.Errorf("got %d children, want the burst of 1", admitted)
	}
}

func TestTaskThatLeavesALargeJournalDelaysTheOthers(t *testing.T) {
	f := newTurnsFixture(t, 0)
	f.withQuota(task.QuotaLimits{MemoryBytes: 1})
	f.expect(1, "continue")
	f.grow(1, 1000)
	f.expect(1, "continue") // takes the turn
	f.grow(1, 2000)         // about 300 KB, or 4 minutes at minHourlyGrowth
	f.end(1, task.OutcomeSnooze)
	f.expect(2, "pause")
	for _, after := range []struct {
		wait time.Duration
		want task.QuotaLimit
	}{{2 * time.Minute, task.LimitMemory}, {3 * time.Minute, ""}} {
		f.now = f.now.Add(after.wait)
		if _, err := f.guard.steps.admit(2); refusedLimit(err) != after.want {
			t.Errorf("another %v later: got %v, want the refusal %q", after.wait, err, after.want)
		}
	}
}

// grow adds about 300 bytes per step to the journal of a task's first lease.
func (f *turnsFixture) grow(id task.ID, steps int) {
	write := &task.WriteJournal{}
	for i := range steps {
		name := fmt.Sprint(i, strings.Repeat("x", 250))
		write.Writes = append(write.Writes, task.JournalWrite{ID: id, Token: f.leases[0].Leased[id-1].Token, Kind: task.EntryStep, Name: name})
	}
	f.apply(write)
}

func TestTasksThatHaveBegunGoFirst(t *testing.T) {
	f := newTurnsFixture(t, 0)
	f.withQuota(task.QuotaLimits{MemoryBytes: 1})
	f.expect(1, "continue")
	f.grow(1, 200)
	f.grow(2, 200) // together between one and two bursts
	f.expect(1, "continue")
	f.expect(2, "continue")
	f.expect(3, "continue") // takes the turn
	f.expect(4, "pause")
	f.end(1, task.OutcomeComplete)
	f.expect(4, "continue")
}

func TestTasksFinishInTurnFarAheadOfThePace(t *testing.T) {
	f := newTurnsFixture(t, 0)
	f.withQuota(task.QuotaLimits{MemoryBytes: 1})
	f.expect(1, "continue")
	for id := range task.ID(4) {
		f.grow(id+1, 1000)
	}
	f.expect(1, "continue")
	f.expect(2, "pause")
	f.end(1, task.OutcomeComplete)
	f.expect(2, "continue")
	f.grow(2, 1500) // about 140 KB more, or 2 minutes at minHourlyGrowth
	f.end(2, task.OutcomeSnooze)
	f.now = f.now.Add(time.Minute)
	f.expect(3, "pause")
	f.now = f.now.Add(2 * time.Minute)
	f.expect(3, "continue")
}

func TestEveryFullLimitIsPaced(t *testing.T) {
	f := newTurnsFixture(t, 0)
	f.apply(&task.Enqueue{Tasks: []task.NewTask{{Queue: "q", Payload: make([]byte, 100_000)}}})
	f.withQuota(task.QuotaLimits{MemoryBytes: 1000, PayloadBytes: 1})
	f.expect(1, "continue")
	f.grow(1, 1000) // adds only to the limit that is less full
	f.expect(1, "continue")
	f.expect(2, "pause")
}

func TestChildrenDoNotWaitForTheirParents(t *testing.T) {
	f := newTurnsFixture(t, 0)
	g := f.withQuota(task.QuotaLimits{PayloadBytes: 1})
	f.apply(task.PutQuota("q.child", task.QuotaLimits{Schedules: 1}, "", task.AnyRevision)) // does not cover the parents
	spawn := func(id task.ID, name string, want bool) {
		t.Helper()
		child := &task.NewTask{Queue: "q.child", Payload: make([]byte, 100_000)} // more than paceBurst
		c := &task.WriteJournal{Writes: []task.JournalWrite{
			{ID: id, Token: f.leases[0].Leased[id-1].Token, Kind: task.EntryChild, Name: name, Child: child},
		}}
		admission, _, _ := g.admit([]task.Command{c})
		f.apply(c)
		if admission.Release(false); child.IsRefused() == want {
			t.Fatalf("child %q is admitted: got %v, want %v", name, !want, want)
		}
	}
	spawn(1, "uses the burst", true)
	spawn(1, "has begun", true)
	session := f.apply(&task.OpenSession{Worker: "c", Queues: []task.QueueWeight{{Queue: "q.child", Weight: 1}}})[0].Items[0].ID
	spawn(2, "has the turn", true)
	spawn(2, "is the second", false)
	f.expect(f.apply(&task.Lease{Session: uint64(session), Max: 1})[0].Leased[0].ID, "continue")
	spawn(3, "has no turn", false)
	f.now = f.now.Add(4 * time.Minute)
	spawn(3, "has waited", true)
}

// TestDelayedTicksObeyTheMisfirePolicy fills a quota for ten and a half intervals of a schedule. Its runs take less than an interval, so
// the overlap policy may skip no tick.
func TestDelayedTicksObeyTheMisfirePolicy(t *testing.T) {
	const minute, short, long = 60e6, 5e6, 3600e6
	all := []task.Time{1, 2, 3, 4, 5, 6, 7, 8, 9, 10}
	for _, limits := range []task.QuotaLimits{{MemoryBytes: 1}, {Queues: 1}} {
		for _, row := range []struct {
			policy  task.SchedulePolicy
			paused  bool        // from the third tick until the quota is raised
			delayed []task.Time // the minutes of the delayed ticks that run
		}{
			{policy: task.SchedulePolicy{Grace: long, Misfire: task.MisfireSkip}, delayed: all},
			{policy: task.SchedulePolicy{Grace: long, Overlap: task.OverlapQueueOne}, delayed: all},
			{policy: task.SchedulePolicy{Grace: long, Overlap: task.OverlapAllow}, delayed: all},
			{policy: task.SchedulePolicy{Grace: short, Misfire: task.MisfireSkip}},
			{policy: task.SchedulePolicy{Grace: short}, delayed: all[9:]},
			{policy: task.SchedulePolicy{Grace: short, Misfire: task.MisfireCatchUp, CatchUp: 3, Overlap: task.OverlapAllow}, delayed: all[7:]},
			{policy: task.SchedulePolicy{Grace: short}, paused: true, delayed: all[2:3]},
			{policy: task.SchedulePolicy{Grace: short, Misfire: task.MisfireCatchUp, CatchUp: 2, Overlap: task.OverlapAllow}, paused: true, delayed: all[1:3]},
		} {
			f := newTurnsFixture(t, 0)
			g := f.withQuota(limits)
			f.apply(&task.PutSchedule{
				Name: "s", Spec: task.ScheduleSpec{Expression: "* * * * *"}, Policy: row.policy, Template: task.NewTask{Queue: "q2"}, Next: minute,
			})
			session := f.apply(&task.OpenSession{Worker: "s", Queues: []task.QueueWeight{{Queue: "q2*", Weight: 1}}})[0].Items[0].ID
			var got []task.Time
			want := slices.Clone(row.delayed)
			for second := range int64(40 * 60) {
				if f.now = time.Unix(second, 0); second == 630 {
					if f.withQuota(task.QuotaLimits{Rate: task.Rate{Tasks: 1, Per: 60 * minute}}); len(got) > 0 {
						t.Fatalf("%+v: got the ticks %d, want none yet", limits, got)
					}
				}
				if row.paused && (second == 200 || second == 630) {
					f.apply(&task.SetSchedulePaused{Name: "s", Paused: second == 200, Next: 11 * minute})
				}
				if second > 630 && second%60 == 0 {
					want = append(want, second/60)
				}
				scheduler := calendar.New(f.now.UnixMicro, g.replica.read, nil) // as after a leader change
				if f.apply(append(g.delayTicks(scheduler.Commands)(), &task.Tick{})...); second%23 != 0 {
					continue
				}
				for _, l := range f.apply(&task.Lease{Session: uint64(session), Max: 1})[0].Leased {
					got = append(got, l.NominalTime/minute)
					f.apply(&task.Finish{Outcomes: []task.Outcome{{ID: l.ID, Token: l.Token}}})
				}
			}
			if due, _ := g.replica.machine.View().NextSchedule(); !slices.Equal(got, want) || due != 40*minute {
				t.Errorf("%+v, %+v: got the ticks %d and the next at %d, want %d", limits, row, got, due, want)
			}
		}
	}
}
