package work

import (
	"context"
	"errors"
	"time"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// This file serves Exchange, the unary counterpart of the Work stream, which workers use over
// HTTP (docs/api/exchange.md). In one request, a worker reports which attempts have started,
// sends the outcomes of those that have ended, and asks for more tasks. Each attempt is
// identified by the token of its lease.
//
// A request gets its tasks in one of two ways:
//
//   - With outcomes, it proposes a Lease command in the same log entry as the last outcome, so
//     that a busy worker needs one commit for both (exchange_finish.go).
//   - Without outcomes, it is served like a Lease request (await in lease.go). It can wait for a
//     task, unless it reports that tasks have started.
//
// If a response is lost, its tasks are leased to a worker that does not know of them. A request
// can therefore carry an ID, under which the leader remembers the tasks and replays them to a
// retry (exchange_replay.go).

// Exchange records starts and outcomes, and leases more tasks. Authorizing the session is
// enough, because every outcome is bound to it.
func (s *Service) Exchange(
	ctx context.Context, req *pb.ExchangeRequest,
) (*pb.ExchangeResponse, error) {
	if err := checkExchange(req); err != nil {
		return nil, err
	}
	session, err := s.renewPollingSession(ctx, req.GetSessionId())
	if err != nil {
		return nil, err
	}

	// The response tells the worker that the started attempts are recorded, so save them first.
	ended, err := s.saveExchangeStarts(ctx, req)
	if err != nil {
		return nil, err
	}

	var resp *pb.ExchangeResponse
	if maxTasks := int(req.GetMaxTasks()); req.GetRequestId() != "" && maxTasks > 0 {
		resp, err = s.exchangeWithReplay(ctx, req)
	} else {
		arrivedAt := s.dispatch.losses.now()
		resp, _, err = s.exchange(ctx, &session, req, arrivedAt, maxTasks, message.ExchangeWait(req))
	}
	if err != nil {
		return nil, err
	}
	resp.Refused = append(resp.Refused, ended...)
	return resp, nil
}

// exchange records the outcomes of a request and leases up to maxTasks. It returns the response
// and its tasks. wait limits how long a request without outcomes blocks if no task is pending.
//
// arrivedAt is a logical time: the highest lease token that had been granted when the request
// arrived. It shows when the worker was last reachable, so that a lease that is lost to a network
// partition does not count against its task (loss_ledger.go).
func (s *Service) exchange(
	ctx context.Context,
	session *task.Session,
	req *pb.ExchangeRequest,
	arrivedAt uint64,
	maxTasks int,
	wait time.Duration,
) (resp *pb.ExchangeResponse, tasks []task.Leased, err error) {
	resp = &pb.ExchangeResponse{Drain: session.Draining}
	outcomes := s.convertOutcomes(session.ID, req.GetOutcomes(), func(token uint64, err error) {
		resp.Refused = append(resp.Refused, newRefusal(token, err))
	})

	// The requester represents this request in the dispatcher, which delivers its tasks through
	// the leaseCall. A draining session keeps a capacity of 0, so it gets none.
	call := newLeaseCall()
	requester := newLeaseRequester(session, call.deliver)
	requester.heard.Store(arrivedAt)
	if !session.Draining {
		requester.capacity = maxTasks
	}

	// A request with outcomes never waits for tasks, which would delay its acknowledgements.
	switch {
	case len(outcomes) > 0:
		tasks, err = s.finishAndLease(ctx, requester, call, outcomes, resp)
	case requester.capacity > 0:
		tasks, err = s.await(ctx, requester, call, wait)
	}
	if errors.Is(err, errDrained) {
		resp.Drain = true
	} else if err != nil {
		return nil, nil, err
	}

	resp.Tasks, err = s.responseTasks(ctx, session.ID, tasks, false /* replayed */)
	if err != nil {
		return nil, nil, err
	}
	return resp, tasks, nil
}

// checkExchange validates a request as a whole. An invalid outcome does not fail the request; it
// is refused separately.
func checkExchange(req *pb.ExchangeRequest) error {
	if n := len(req.GetStarted()); n > message.MaxHeld {
		return fault.Invalid("started has %d tokens, but a worker holds at most %d leases",
			n, message.MaxHeld)
	}
	if n := len(req.GetOutcomes()); n > message.MaxOutcomes {
		return fault.OverLimit("outcomes", n, "elements", message.MaxOutcomes, fault.SplitRequest)
	}
	if n := req.GetMaxTasks(); n > message.MaxLeaseCall {
		return fault.Invalid("max_tasks must be 0 to %d, not %d", message.MaxLeaseCall, n)
	}
	return checkLease(&pb.LeaseRequest{
		SessionId:   req.GetSessionId(),
		WaitSeconds: req.GetWaitSeconds(),
		RequestId:   req.GetRequestId(),
	})
}
