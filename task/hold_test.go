package task_test

import (
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/task"
)

func keyTarget(key string) task.HoldTarget { return task.HoldTarget{Scope: task.HoldKey, Name: key} }

// newHolding returns a machine that supports holds, and has session 1 on queue q.
func newHolding(t *testing.T) *direct {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: task.LevelHolds}, &task.OpenSession{Worker: "w1", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}})
	return d
}

func (d *direct) leaseAll() []task.Leased { return d.do(&task.Lease{Session: 1, Max: 100})[0].Leased }

func TestHeldTasksAreNoDemand(t *testing.T) {
	d := newHolding(t)
	for _, key := range []string{"", "a", "b"} {
		d.enqueue(2, task.NewTask{Queue: "q", FairKey: key, Kind: "mail"})
		d.enqueue(3, task.NewTask{Queue: "q", FairKey: key, Kind: "sync"})
	}
	for _, step := range []struct {
		command        task.Command
		held, runnable uint64
	}{
		{&task.HoldTasks{Queue: "q", Target: keyTarget("a")}, 5, 10},
		{&task.HoldTasks{Queue: "q", Target: task.HoldTarget{Scope: task.HoldKind, Name: "mail"}}, 9, 6},
		{&task.SetKeyLimits{Queue: "q", Keys: []task.KeyChange{{Key: "b", SetMaxRunning: true, Limits: task.KeyLimits{MaxRunning: 1}}}}, 9, 4},
		{&task.HoldTasks{Queue: "q", Target: keyTarget("")}, 12, 1},
		{&task.HoldTasks{Queue: "q", Target: task.HoldTarget{Scope: task.HoldQueue}}, 15, 0},
	} {
		d.do(step.command)
		got := []uint64{d.queue("q").Held, d.view().Demand("q", nil, "").Runnable}
		same(t, "held and runnable after "+show([]task.Command{step.command}), got, []uint64{step.held, step.runnable})
	}
}

func TestHoldDoesNotExtendTheTimeToLive(t *testing.T) {
	d := newHolding(t)
	d.do(&task.HoldTasks{Queue: "q", Target: keyTarget("a")})
	id := d.add(task.NewTask{Queue: "q", FairKey: "a", TTL: hour})
	d.clock += hour
	d.settle()
	same(t, "reason", d.get(id).Reason, task.ReasonExpired)
}

func TestHoldCoversAResumedTask(t *testing.T) {
	d := newHolding(t)
	id := d.add(task.NewTask{Queue: "q", FairKey: "a"})
	token := d.leaseAll()[0].Token
	d.do(&task.WriteJournal{Writes: []task.JournalWrite{{ID: id, Token: token, Kind: task.EntrySignal, Name: "go"}}},
		&task.Finish{Outcomes: []task.Outcome{{ID: id, Token: token, Kind: task.OutcomeSuspend}}})
	same(t, "state while it waits", d.get(id).State, task.Blocked)
	d.do(&task.HoldTasks{Queue: "q", Target: keyTarget("a"), For: second}, &task.Signal{ID: id, Name: "go"})
	same(t, "leases during the hold", len(d.leaseAll()), 0)
	d.clock += second
	leased := d.leaseAll()[0]
	d.do(&task.Finish{Outcomes: []task.Outcome{{ID: id, Token: leased.Token, Kind: task.OutcomeSnooze, Delay: second, Hold: &task.KeyHold{}}}})
	d.reload()
	d.clock += second
	again := d.leaseAll()[0]
	same(t, "attempt and journal after its own hold", []any{again.Attempt, again.Journal != nil}, []any{1, true})
	d.checkInvariants()
}

func TestRewindTimeKeepsTheDurationOfHolds(t *testing.T) {
	d := newHolding(t)
	d.do(&task.HoldTasks{Queue: "q", Target: keyTarget("before"), For: 2 * lead})
	d.leap(lead)
	d.do(&task.HoldTasks{Queue: "q", Target: keyTarget("during"), For: hour}, &task.HoldTasks{Queue: "q", Target: keyTarget("endless")})
	d.rewindTo(start)
	d.reload()
	for key, want := range map[string]task.Time{"before": start + 2*lead, "during": start + hour, "endless": 0} {
		h, _ := d.view().HoldOf("q", keyTarget(key))
		same(t, "start and end of the hold "+key, []task.Time{h.SetAt, h.Until}, []task.Time{start, want})
	}
}

func TestControlsKeepAQueueFromEviction(t *testing.T) {
	d := newHolding(t)
	d.replicas[0].queues = 2
	d.replicas[0].tighten()
	d.do(&task.HoldTasks{Queue: "held", Target: keyTarget("a"), For: second},
		&task.SetKeyLimits{Queue: "limited", Keys: []task.KeyChange{{Key: "a", SetMaxRunning: true, Limits: task.KeyLimits{MaxRunning: 1}}}})
	same(t, "a third queue during the hold", d.do(&task.SetQueueMode{Queue: "third"})[0].Code, task.TooManyQueues)
	d.clock += second
	d.do(&task.SetQueueMode{Queue: "third"})
	same(t, "queues after the hold", d.view().QueueNames(), []string{"limited", "third"})
}

func TestHeldKindsAreBounded(t *testing.T) {
	d := newHolding(t)
	hold := func(i int) task.Code {
		return d.do(&task.HoldTasks{Queue: "q", Target: task.HoldTarget{Scope: task.HoldKind, Name: fmt.Sprint(i)}})[0].Code
	}
	for i := range 1000 {
		hold(i)
	}
	same(t, "codes of a new and an existing kind", []task.Code{hold(1000), hold(0)}, []task.Code{task.TooManyHolds, task.OK})
}

// TestManyControlledKeys has more held and limited keys than any read examines.
func TestManyControlledKeys(t *testing.T) {
	keys := 100_000
	if !suite.Long() {
		keys = 20_000
	}
	d := newHolding(t)
	name := func(i int) string { return fmt.Sprintf("%06d", i) }
	limits, enqueue, holds := &task.SetKeyLimits{Queue: "q"}, &task.Enqueue{}, []task.Command{}
	for i := range keys {
		key := name(i * 7919 % keys)
		limits.Keys = append(limits.Keys, task.KeyChange{Key: key, SetMaxRunning: true, Limits: task.KeyLimits{MaxRunning: 2}})
		enqueue.Tasks = append(enqueue.Tasks, task.NewTask{Queue: "q", FairKey: key})
		holds = append(holds, &task.HoldTasks{Queue: "q", Target: keyTarget(key), For: hour})
	}
	d.do(append(holds, limits, enqueue)...)
	d.clock += second
	d.enqueue(2, task.NewTask{Queue: "q", FairKey: "free"})
	m := d.machine()
	same(t, "oldest task and demand", []any{d.queue("q").OldestAt, m.View().Demand("q", nil, "").Runnable}, []any{d.clock, 2})
	busiest, approximate := m.View().BusiestKeys("q", nil, 2)
	same(t, "busiest key, and whether keys were passed over", []any{busiest[0].Key, approximate}, []any{"free", true})
	for i, k := range m.View().LimitedKeys("q", name(keys-1000), 2000) {
		same(t, "limited key", k.Key, name(keys-1000+i))
	}
	d.clock += hour
	d.do(&task.Tick{})
	same(t, "holds after one Tick", d.queue("q").Holds, keys-maxTransitions)
	d.settle()
	same(t, "holds and held tasks after all Ticks", []any{d.queue("q").Holds, d.queue("q").Held}, []any{0, 0})
}

// BenchmarkLeaseBesideHeld measures the enqueue, lease and completion of a task whose fair key takes turns with three others, beside a
// million tasks that are held. With "none" there are no held tasks. The short mode has 10,000 held tasks.
func BenchmarkLeaseBesideHeld(b *testing.B) {
	backlog := 1_000_000
	if !suite.Long() {
		backlog = 10_000
	}
	for _, c := range []struct {
		name  string
		scope task.HoldScope
		keys  int
	}{{"none", 0, 0}, {"one key", task.HoldKey, 1}, {"many keys", task.HoldKey, backlog / 10}, {"kind", task.HoldKind, 1000}} {
		b.Run(c.name, func(b *testing.B) {
			m, g := loaded(b, 0)
			apply(b, m, g, &task.RaiseFeatureLevel{Level: task.LevelHolds})
			for n := 0; n < backlog && c.scope != 0; n += perEntry {
				apply(b, m, g, heldBacklog(c.scope, c.keys, n)...)
			}
			save(m)
			fill := &task.Enqueue{}
			for i := range 4 {
				fill.Tasks = append(fill.Tasks, fairTask(fmt.Sprint("free-", i)))
			}
			apply(b, m, g, fill)
			for n := 0; b.Loop(); n++ {
				fill.Tasks = []task.NewTask{fairTask(fmt.Sprint("free-", n%4))}
				l := apply(b, m, g, fill, &task.Lease{Session: 1, Max: 1})[1].Leased[0]
				if l.FairKey[0] != 'f' {
					b.Fatalf("leased a task of the held key %s", l.FairKey)
				}
				apply(b, m, g, &task.Finish{Outcomes: []task.Outcome{{ID: l.ID, Token: l.Token}}})
				if n%10_000 == 0 {
					b.StopTimer()
					save(m)
					b.StartTimer()
				}
			}
		})
	}
}

// heldBacklog returns the commands that enqueue and hold perEntry tasks, numbered from first and spread over some keys.
func heldBacklog(scope task.HoldScope, keys, first int) (commands []task.Command) {
	enqueue := &task.Enqueue{}
	for i := first; i < first+perEntry; i++ {
		t := task.NewTask{Queue: "q", Kind: "send", Priority: 5, FairKey: fmt.Sprint("held-", i%keys)}
		target := keyTarget(t.FairKey)
		if scope == task.HoldKind {
			t.Kind, target = "export", task.HoldTarget{Scope: task.HoldKind, Name: "export"}
		}
		if enqueue.Tasks = append(enqueue.Tasks, t); i < keys {
			commands = append(commands, &task.HoldTasks{Queue: "q", Target: target})
		}
	}
	return append(commands, enqueue)
}
