package task_test

import (
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// sessionWithKinds opens a session for the queue q, with n kinds of the largest size.
func sessionWithKinds(n int) *task.OpenSession {
	open := &task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}}
	for i := range n {
		open.Kinds = append(open.Kinds, fmt.Sprintf("%0128d", i))
	}
	return open
}

func TestSessionWithManyKindsLeasesThemInOrder(t *testing.T) {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: task.SupportedLevel})
	open := sessionWithKinds(1000)
	session := uint64(d.created(open))
	for _, kind := range []string{open.Kinds[999], "other", open.Kinds[500], open.Kinds[0]} {
		d.add(task.NewTask{Queue: "q", Kind: kind})
	}
	footprint := d.view().MemoryFootprint().Sessions
	d.checkpointAndRestart()
	same(t, "footprint", d.view().MemoryFootprint().Sessions, footprint)
	same(t, "pending tasks", d.view().PendingFor(session), uint64(3))

	leased := d.do(&task.Lease{Session: session, Max: 10})[0].Leased
	same(t, "leased tasks", len(leased), 3)
	for i, kind := range []int{999, 500, 0} {
		same(t, "kind", leased[i].Kind, open.Kinds[kind])
	}
}

// BenchmarkLeaseByKinds measures the cycle of one task, by the number of kinds that its session names and the number that wait.
func BenchmarkLeaseByKinds(b *testing.B) {
	for _, c := range []struct {
		named, waiting int
		behindOther    bool
	}{{1, 1, false}, {100, 100, false}, {1000, 1, false}, {1000, 1, true}, {1000, 1000, false}, {1000, 1000, true}} {
		b.Run(fmt.Sprintf("%+v", c), func(b *testing.B) {
			m, g := loaded(b, 0)
			enqueue := func(kind string) task.Command {
				return &task.Enqueue{Tasks: []task.NewTask{{Queue: "q", Kind: kind}}}
			}
			open := sessionWithKinds(c.named)
			apply(b, m, g, &task.RaiseFeatureLevel{Level: task.SupportedLevel})
			session := uint64(apply(b, m, g, open)[0].Items[0].ID)
			if c.behindOther {
				apply(b, m, g, enqueue("other"))
			}
			for _, kind := range open.Kinds[:c.waiting] {
				apply(b, m, g, enqueue(kind))
			}
			for b.Loop() {
				l := apply(b, m, g, &task.Lease{Session: session, Max: 1})[0].Leased[0]
				finish := &task.Finish{Outcomes: []task.Outcome{{ID: l.ID, Token: l.Token, Session: session}}}
				apply(b, m, g, finish, enqueue(l.Kind))
			}
		})
	}
}
