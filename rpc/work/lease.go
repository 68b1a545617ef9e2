package work

import (
	"context"
	"math"
	"strconv"
	"sync"
	"time"

	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// leaseCall is a unary request that waits for tasks. It receives at most one grant, which has
// tasks or an error. After acceptEmpty, the grant may also be empty.
//
// Invariant: only the call that sets done may send on got, so deliver never blocks. If cancel
// finds done set, the request must receive the grant, and return or release its tasks.
type leaseCall struct {
	got chan grant // capacity 1

	mu      sync.Mutex // guards the fields below
	done    bool       // a grant has been delivered, or the request has stopped waiting
	emptyOK bool       // see acceptEmpty
}

// grant is the result of a Lease command.
type grant struct {
	tasks []task.Leased
	err   error
}

func newLeaseCall() *leaseCall { return &leaseCall{got: make(chan grant, 1)} }

// deliver implements leaseRequester.deliver.
func (c *leaseCall) deliver(tasks []task.Leased, err error) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.done {
		return false
	}
	if len(tasks) > 0 || err != nil || c.emptyOK {
		c.done = true
		c.got <- grant{tasks, err}
	}
	return true
}

// acceptEmpty makes the next result end the call, even if it has no tasks.
func (c *leaseCall) acceptEmpty() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.emptyOK = true
}

// cancel prevents further deliveries. It returns false if a grant was already delivered.
func (c *leaseCall) cancel() bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.done {
		return false
	}
	c.done = true
	return true
}

// Lease leases tasks, and can wait for the first if none is pending.
func (s *Service) Lease(ctx context.Context, req *pb.LeaseRequest) (*pb.LeaseResponse, error) {
	if err := checkLease(req); err != nil {
		return nil, err
	}
	session, err := s.poller(ctx, req.GetSessionId())
	if err != nil {
		return nil, err
	}
	if session.Draining {
		return nil, errDrained
	}

	call := newLeaseCall()
	requester := s.unaryRequester(&session, call, req.GetRequestId())
	requester.capacity = int(max(req.GetMaxTasks(), 1))
	wait := time.Duration(req.GetWaitSeconds() * float64(time.Second))
	tasks, err := s.await(ctx, requester, call, wait)
	if err != nil {
		return nil, err
	}

	resp := &pb.LeaseResponse{Replayed: requester.replayedField()}
	tasks = s.fitting(session.ID, tasks)
	resp.Tasks, err = s.leased(ctx, session.ID, tasks, resp.GetReplayed())
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// unaryRequester returns the requester for one Lease request.
func (s *Service) unaryRequester(
	session *task.Session, call *leaseCall, requestID string,
) *leaseRequester {
	requester := newLeaseRequester(session, call.deliver)
	requester.heard.Store(s.dispatch.losses.now())
	requester.requestID = requestID
	if requestID != "" && s.featureLevel() >= task.LevelRequestOwners {
		// Other request IDs are owned by tokens, whose names have no spaces.
		requester.owner = "session " + strconv.FormatUint(session.ID, 10)
	}
	return requester
}

// featureLevel returns the cluster's feature level.
func (s *Service) featureLevel() (level uint32) {
	s.node.Machine(func(m *task.Machine) { level = m.FeatureLevel() })
	return level
}

// replayedField returns the replayed field of a response.
func (t *leaseRequester) replayedField() *bool {
	if t.replayed.Load() {
		return new(true)
	}
	return nil
}

// checkLease validates a request.
func checkLease(req *pb.LeaseRequest) error {
	if err := checkSession(req.GetSessionId()); err != nil {
		return err
	}
	if n := req.GetMaxTasks(); n > message.MaxLeaseCall {
		return fault.Invalid("max_tasks must be 1 to %d, not %d", message.MaxLeaseCall, n)
	}
	wait := req.GetWaitSeconds()
	if math.IsNaN(wait) || wait < 0 || wait > message.MaxLeaseWait {
		return fault.Invalid("wait_seconds must be 0 to %d", message.MaxLeaseWait)
	}
	return message.CheckRequestID(req.GetRequestId())
}

// await asks the dispatcher for tasks, and waits for them for up to wait.
func (s *Service) await(
	ctx context.Context, requester *leaseRequester, call *leaseCall, wait time.Duration,
) ([]task.Leased, error) {
	// A retry gets its recorded result even if no task is pending now.
	mayBeRetry := requester.requestID != ""
	if wait == 0 || mayBeRetry {
		s.dispatch.leaseOnce(requester)
	}

	if wait > 0 {
		team := access.From(ctx).Team()
		admitted := s.waiting.Take(team, 1)
		if !admitted {
			return nil, fault.ErrLong
		}
		defer s.waiting.Release(team, 1)

		// The worker may send no heartbeat while it waits, so the request keeps its session alive.
		endHold := s.node.Sessions().Hold(requester.session)
		defer endHold()
		defer func() {
			if ctx.Err() == nil { // a closed connection is no sign of life
				s.Renew(requester.session)
			}
		}()

		if err := s.dispatch.add(requester); err != nil {
			return nil, s.withLeader(err)
		}
	}

	defer s.dispatch.remove(requester)
	return s.receiveGrant(ctx, requester, call, wait)
}

// receiveGrant waits for the call's grant. After the timeout, it still waits for a command in
// flight, whose leases would otherwise have to be released.
func (s *Service) receiveGrant(
	ctx context.Context,
	requester *leaseRequester,
	call *leaseCall,
	timeout time.Duration,
) ([]task.Leased, error) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()

	for {
		select {
		case granted := <-call.got:
			return granted.tasks, granted.err

		case <-timer.C:
			call.acceptEmpty()
			inFlight := s.dispatch.retire(requester)
			if inFlight {
				continue
			}
			cancelled := call.cancel()
			if !cancelled {
				continue // a grant has just been delivered
			}
			return nil, nil

		case <-ctx.Done():
			s.abandon(requester.session, call)
			return nil, ctx.Err()
		}
	}
}

// abandon releases the tasks of a request that will not return them.
func (s *Service) abandon(session uint64, call *leaseCall) {
	cancelled := call.cancel()
	if cancelled {
		return
	}
	granted := <-call.got
	s.dispatch.releaseUndelivered(session, granted.tasks, task.NotRevoked)
}

// fitting returns the tasks for one response, and releases those beyond task.LeaseBytes. Only
// lower feature levels grant that many.
func (s *Service) fitting(session uint64, tasks []task.Leased) []task.Leased {
	size := 0
	for i := range tasks {
		if size >= task.LeaseBytes {
			s.dispatch.releaseUndelivered(session, tasks[i:], task.NotRevoked)
			return tasks[:i]
		}
		size += tasks[i].Size()
	}
	return tasks
}

// leased converts tasks for a response. After an error it releases them, unless they are
// replayed, so that the worker may have them.
func (s *Service) leased(
	ctx context.Context, session uint64, tasks []task.Leased, replayed bool,
) ([]*pb.LeasedTask, error) {
	read, err := s.withPayloads(ctx, tasks)
	if err != nil {
		if !replayed {
			s.dispatch.releaseUndelivered(session, tasks, task.NotRevoked)
		}
		return nil, err
	}

	out := make([]*pb.LeasedTask, len(read))
	for i := range read {
		out[i] = leasedTask(&read[i])
	}
	return out, nil
}
