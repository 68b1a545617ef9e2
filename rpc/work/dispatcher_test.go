package work

import (
	"testing"

	"github.com/rowlock/rowlock/rpc/node"
	"github.com/rowlock/rowlock/task"
)

// uncommitted is a node whose proposals stay in flight.
type uncommitted struct{ node.State }

func (uncommitted) Submit([]task.Command, bool, func([]task.Result, error)) {}

// While a completion is in flight, the worker must have room for a task that is enqueued and leased in the next entry.
func TestFinishLeavesRoomForCompanions(t *testing.T) {
	d := newDispatcher(uncommitted{}, nil, nil, nil)
	worker := &taker{counted: true, capacity: 64, held: 1, size: 1}
	d.finish(worker, make([]task.Outcome, 1), nil)
	if worker.asked != 1 || worker.room() != 63 {
		t.Errorf("asked for %d leases and left room for %d, want 1 and 63", worker.asked, worker.room())
	}
}
