package work

import (
	"testing"

	"github.com/rowlock/rowlock/rpc/node"
	"github.com/rowlock/rowlock/task"
)

// uncommitted is a node whose proposals stay in flight.
type uncommitted struct{ node.State }

func (uncommitted) Submit([]task.Command, bool, func([]task.Result, error)) {}

// While a completion is in flight, the worker must have free capacity for a task that the next entry enqueues and leases.
func TestFinishLeavesCapacityForCompanions(t *testing.T) {
	d := newDispatcher(uncommitted{}, nil, nil, nil)
	worker := &leaseRequester{counted: true, capacity: 64, held: 1, payloadSize: 1}
	d.finish(worker, make([]task.Outcome, 1), nil)
	if worker.requested != 1 || worker.available() != 63 {
		t.Errorf("requested %d leases with %d still available, want 1 and 63", worker.requested, worker.available())
	}
}

// A Lease request whose wait ends while its result is being delivered must take that result, and not return empty.
func TestRetireDuringDelivery(t *testing.T) {
	d := newDispatcher(uncommitted{}, nil, newDispatchMetrics(), nil)
	for name, result := range map[string]task.Result{
		"tasks": {Items: make([]task.Item, 1), Leased: make([]task.Leased, 1)},
		"error": {Code: task.UnknownSession},
		"empty": {},
	} {
		request := &leaseRequester{capacity: 1, payloadSize: 1}
		request.deliver = func([]task.Leased, error) bool {
			if got, want := d.retire(request), name != "empty"; got != want {
				t.Errorf("%s: the request keeps waiting: %v, want %v", name, got, want)
			}
			return true
		}
		request.requestLeases(1)
		d.granted(request, 1, result, nil)
	}
}
