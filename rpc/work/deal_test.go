package work

import (
	"maps"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// polled returns a dispatcher with one waiting request for each element of sessions.
func polled(t *testing.T, sessions ...uint64) *dispatcher {
	d := newDispatcher(uncommitted{}, nil, newDispatchMetrics(), nil)
	d.Leadership(true)
	for _, id := range sessions {
		request := newLeaseRequester(&task.Session{ID: id, Queues: []task.QueueWeight{{Queue: "q"}}}, nil)
		request.capacity = 100
		if err := d.add(request); err != nil {
			t.Fatal(err)
		}
	}
	return d
}

// companionsFor returns the leases that an entry with n new tasks requests, by session.
func companionsFor(d *dispatcher, n int) map[uint64]uint32 {
	enqueue := &task.Enqueue{}
	for range n {
		enqueue.Tasks = append(enqueue.Tasks, task.NewTask{Queue: "q"})
	}
	leases := map[uint64]uint32{}
	for _, c := range d.Companions([]task.Command{enqueue}) {
		lease := c.Command.(*task.Lease)
		leases[lease.Session] += lease.Max
	}
	return leases
}

func TestDealCountsLeasesInFlightBySession(t *testing.T) {
	d := polled(t, 1, 1, 1, 2)
	for _, want := range []map[uint64]uint32{{1: 1}, {2: 1}, {1: 1}} {
		if got := companionsFor(d, 1); !maps.Equal(got, want) {
			t.Errorf("requested %v, want %v", got, want)
		}
	}
}

func TestCompanionsLeaveTheSharesOfOtherWorkers(t *testing.T) {
	var sessions []uint64
	want := map[uint64]uint32{}
	for id := uint64(1); id <= 100; id++ {
		sessions = append(sessions, id)
		if id <= maxCompanions {
			want[id] = 3
		}
	}
	if got := companionsFor(polled(t, sessions...), 300); !maps.Equal(got, want) {
		t.Errorf("requested %v, want %v", got, want)
	}
}

func TestBusyWorkerKeepsItsTurnForOtherTasks(t *testing.T) {
	busy := &leaseRequester{load: &sessionLoad{held: 5}}
	idle := &leaseRequester{load: &sessionLoad{}}
	takers := deal([]candidate{{requester: busy, tasks: 1, room: 8}, {requester: idle, tasks: 100, room: 8}})
	if takers[0].requester != busy {
		t.Error("a worker with another backlog took the turn")
	}
}

func TestLoadsOfEndedSessionsAreForgotten(t *testing.T) {
	d := polled(t, 1)
	d.loads.sweep(task.NewMachine().View())
	if n := len(d.loads.sessions); n != 0 {
		t.Errorf("%d loads remain", n)
	}
}
