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
//   - With outcomes, it proposes them and a Lease command in the same log entry, so that a busy
//     worker needs one commit for both (finishAndLease).
//   - Without outcomes, it is served like a Lease request (await in lease.go). It can wait for a
//     task, unless it reports that tasks have started.
//
// If a response is lost, its tasks are leased to a worker that does not know of them. A request
// can therefore carry an ID, under which the leader remembers the tasks and replays them to a
// retry (exchangeWithReplay, replay_cache.go).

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

	// The response confirms the starts, so they are saved first.
	if len(req.GetStarted()) > 0 {
		s.node.Sessions().MarkStarted(session.ID, req.GetStarted())
		if err := s.node.Sessions().SaveStarts(ctx, session.ID); err != nil {
			return nil, err
		}
	}

	maxTasks := int(req.GetMaxTasks())
	if req.GetRequestId() != "" && maxTasks > 0 {
		return s.exchangeWithReplay(ctx, req)
	}
	heard := s.dispatch.losses.now()
	resp, _, err := s.exchange(ctx, &session, req, heard, maxTasks, message.ExchangeWait(req))
	return resp, err
}

// exchangeWithReplay serves a request that leases tasks under a request ID. A retry receives the
// tasks of the earlier response, or new ones if none of those is still leased. Its outcomes are
// proposed again, because their tokens make them idempotent.
//
// A retry can arrive while the original is still being served, so each first takes the claim on
// the ID. A claim is a lock that also carries the tasks of the previous response.
//
// Invariant: only the request that holds the claim on an ID returns tasks, and these are either
// all replayed or all new.
func (s *Service) exchangeWithReplay(
	ctx context.Context, req *pb.ExchangeRequest,
) (*pb.ExchangeResponse, error) {
	heard := s.dispatch.losses.now()
	deadline := time.Now().Add(message.ExchangeWait(req))

	// The claim is nil if a long poll with the same ID still holds it at the deadline. This
	// request then records its outcomes, but returns no tasks.
	claim, err := s.claimRequest(ctx, req.GetSessionId(), req.GetRequestId(), deadline)
	if err != nil {
		return nil, err
	}
	var granted []task.Leased // set by exchange below, and recorded for the next retry
	if claim != nil {
		defer func() { s.replays.release(claim, granted, s.endedResponses) }()
	}

	// The session may have ended or begun to drain during the wait for the claim.
	session, err := s.session(ctx, req.GetSessionId())
	if err != nil {
		return nil, err
	}

	// Lease new tasks only if there are none to replay.
	var replayed []task.Leased
	maxTasks := 0
	if claim != nil && !session.Draining {
		replayed, err = s.replayable(ctx, session.ID, claim.previous)
		if err != nil {
			return nil, err
		}
		if len(replayed) == 0 {
			maxTasks = int(req.GetMaxTasks())
		}
	}

	wait := max(time.Until(deadline), 0)
	resp, granted, err := s.exchange(ctx, &session, req, heard, maxTasks, wait)
	if err != nil || len(replayed) == 0 {
		return resp, err
	}

	// Leases may have ended while the outcomes were committed.
	if len(req.GetOutcomes()) > 0 {
		replayed, err = s.replayable(ctx, session.ID, replayed)
		if err != nil {
			return nil, err
		}
	}
	resp.Replayed = new(true)
	resp.Tasks, err = s.responseTasks(ctx, session.ID, replayed, true /* replayed */)
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// exchange records the outcomes of a request and leases up to maxTasks. Without outcomes, it
// waits for the first task until the wait time has passed. It returns the response and its tasks.
//
// heard is when the request arrived, on the clock of lossLedger, which uses it to decide whether
// a lost lease counts against its task.
func (s *Service) exchange(
	ctx context.Context,
	session *task.Session,
	req *pb.ExchangeRequest,
	heard uint64,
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
	requester.heard.Store(heard)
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

	tasks = s.trimToResponse(session.ID, tasks)
	resp.Tasks, err = s.responseTasks(ctx, session.ID, tasks, false /* replayed */)
	if err != nil {
		return nil, nil, err
	}
	return resp, tasks, nil
}

// checkExchange validates a request, except for its outcomes, which are refused one by one.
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

// finishAndLease records outcomes, adds their acknowledgements to resp, and returns newly leased
// tasks. Outcomes that exceed one Finish command are proposed in parts, one after another, and
// the Lease command joins the last part. After an error, leases that were already granted are
// released.
func (s *Service) finishAndLease(
	ctx context.Context,
	requester *leaseRequester,
	call *leaseCall,
	outcomes []task.Outcome,
	resp *pb.ExchangeResponse,
) ([]task.Leased, error) {
	resp.Acked = make([]uint64, 0, len(outcomes))
	for len(outcomes) > 0 {
		n := nextFinish(outcomes)
		part := outcomes[:n:n]
		outcomes = outcomes[n:]

		var leasing *leaseRequester // nil except for the last part
		if len(outcomes) == 0 && requester.capacity > 0 {
			leasing = requester
			call.acceptEmpty()
		}

		done := s.dispatch.proposeFinish(part, leasing)
		if err := s.acknowledge(ctx, part, done, resp); err != nil {
			s.abandon(requester.session, call)
			return nil, err
		}
	}

	if requester.capacity == 0 {
		return nil, nil
	}
	granted := <-call.got // delivered with the result of the last part
	return granted.tasks, granted.err
}

// finishResult is the result of a Finish command.
type finishResult struct {
	items []task.Item // one for each outcome, in the same order
	err   error       // set if the command failed as a whole
}

// proposeFinish proposes outcomes as a Finish command, and returns the channel that receives its
// result. Unless requester is nil, the same entry has a Lease command for it, whose tasks are
// delivered before that result. The requester is then retired, so it requests no more leases.
// Streams use dispatcher.finish instead.
func (d *dispatcher) proposeFinish(
	outcomes []task.Outcome, requester *leaseRequester,
) <-chan finishResult {
	commands := []task.Command{&task.Finish{Outcomes: outcomes}}
	requested := 0
	if requester != nil {
		d.mu.Lock()
		requested = requester.available()
		commands = append(commands, requester.requestLeases(requested))
		requester.retired = true
		d.mu.Unlock()
	}

	done := make(chan finishResult, 1) // the callback must not block if the request has ended
	d.node.Submit(commands, true /* urgent */, func(results []task.Result, err error) {
		d.reported(outcomes)
		if requester != nil {
			d.granted(requester, requested, resultAt(results, 1), err)
		}

		finished := resultAt(results, 0)
		if err == nil {
			err = finished.Code.Err()
		}
		done <- finishResult{items: finished.Items, err: err}
	})
	return done
}

// acknowledge waits for the result of a Finish command, and adds each outcome to resp as
// acknowledged or refused.
func (s *Service) acknowledge(
	ctx context.Context,
	outcomes []task.Outcome,
	done <-chan finishResult,
	resp *pb.ExchangeResponse,
) error {
	var result finishResult
	select {
	case result = <-done:
	case <-ctx.Done():
		return ctx.Err()
	}
	if result.err != nil {
		return result.err
	}

	for i := range result.items {
		outcome := &outcomes[i]
		_, err := s.stateAfter(ctx, outcome, &result.items[i])
		if err == nil {
			resp.Acked = append(resp.Acked, outcome.Token)
			continue
		}
		if _, refused := errors.AsType[*fault.Task](err); !refused {
			return err // the history is unreadable, so the request must be retried
		}
		resp.Refused = append(resp.Refused, newRefusal(outcome.Token, err))
	}
	return nil
}
