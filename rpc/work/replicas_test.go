package work

import (
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/rpc/node"
	"github.com/rowlock/rowlock/task"
)

// idleFleet is a dispatcher on a bare state machine, whose workers all serve the queue q.
type idleFleet struct {
	node.State
	t       *testing.T
	machine *task.Machine
	*dispatcher
	entries uint64
}

func (f *idleFleet) Inspect(fn func(task.View)) { fn(f.machine.View()) }

func newIdleFleet(t *testing.T) *idleFleet {
	f := &idleFleet{t: t, machine: task.NewMachine()}
	f.dispatcher = newDispatcher(f, nil, newDispatchMetrics(), nil)
	f.leader = true
	f.apply(&task.RaiseFeatureLevel{Level: task.SupportedLevel})
	return f
}

func (f *idleFleet) apply(c task.Command) task.Result {
	f.entries++
	entry := task.AppendCommand(task.AppendHeader(nil, task.Header{Time: 1, Seq: f.entries}), c)
	results, _, err := f.machine.Apply(1, entry, true)
	if err != nil {
		f.t.Fatal(err)
	}
	return results[0]
}

func (f *idleFleet) connect(n int, maxRunning uint16, kind string) (all []*leaseRequester) {
	for i := range n {
		queues := []task.QueueWeight{{Queue: "q", Weight: 1, MaxRunning: maxRunning}}
		id := f.apply(&task.OpenSession{Worker: fmt.Sprint("w", i), Queues: queues, Kinds: []string{kind}}).Items[0].ID
		session, _ := f.machine.View().Session(uint64(id))
		requester := newLeaseRequester(&session, nil)
		requester.capacity = 5
		if err := f.add(requester); err != nil {
			f.t.Fatal(err)
		}
		all = append(all, requester)
	}
	return all
}

func (f *idleFleet) enqueue(kind string) {
	f.apply(&task.Enqueue{Tasks: []task.NewTask{{Queue: "q", Kind: kind}}})
}

func TestSearchLooksOnceForAllReplicas(t *testing.T) {
	f := newIdleFleet(t)
	replicas := f.connect(1000, 0, "common")
	late := f.connect(1, 0, "stray")[0]
	f.enqueue("stray")

	asks, examined := f.waitLists["q"].share(nil, f.machine.View())
	if examined > 2 || len(asks) != 1 || asks[0].requester != late {
		t.Errorf("examined %d workers for %d commands, want 2 and a command for the last", examined, len(asks))
	}
	if !replicas[999].starved() {
		t.Error("the next search would examine a replica again")
	}
}

func TestReplicaOfAWorkerAtItsLimitGetsTheTask(t *testing.T) {
	f := newIdleFleet(t)
	replicas := f.connect(3, 1, "k")
	for _, full := range replicas[:2] {
		f.enqueue("k")
		f.apply(&task.Lease{Session: full.session, Max: 1})
	}
	f.enqueue("k")

	if asks, _ := f.waitLists["q"].share(nil, f.machine.View()); len(asks) != 1 || asks[0].requester != replicas[2] {
		t.Errorf("got %d commands, want one for the idle replica", len(asks))
	}
}

func TestSweepChecksASampleAndRepairsAMissedWakeup(t *testing.T) {
	f := newIdleFleet(t)
	all := f.connect(1000, 0, "k")
	for len(f.dirty) > 0 {
		f.plan(f.machine.View())
	}
	f.enqueue("k") // without its effects

	f.sweep()
	suspects := 0
	for _, requester := range all {
		if requester.missed {
			suspects++
		}
	}
	f.sweep()
	if suspects != sweptRequesters || len(f.dirty) != suspects {
		t.Errorf("the sweeps checked %d workers and woke %d, want %d", suspects, len(f.dirty), sweptRequesters)
	}
}
