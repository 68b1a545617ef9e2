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

// Exchange records starts and outcomes, and leases more tasks. Authorizing the session is enough, because every outcome is bound to it.
func (s *Service) Exchange(ctx context.Context, req *pb.ExchangeRequest) (*pb.ExchangeResponse, error) {
	if err := checkExchange(req); err != nil {
		return nil, err
	}
	session, err := s.poller(ctx, req.GetSessionId())
	if err != nil {
		return nil, err
	}
	if len(req.GetStarted()) > 0 {
		s.node.Sessions().MarkStarted(session.ID, req.GetStarted())
		if err := s.node.Sessions().SaveStarts(ctx, session.ID); err != nil { // the response confirms the starts
			return nil, err
		}
	}
	if req.GetRequestId() == "" || req.GetMaxTasks() == 0 {
		out, _, err := s.exchange(ctx, &session, req, s.dispatch.losses.now(), int(req.GetMaxTasks()), message.ExchangeWait(req))
		return out, err
	}
	return s.exchangeOnce(ctx, req)
}

// exchangeOnce serves a request that leases tasks under a request ID. A retry receives the tasks of the earlier response, or new ones if
// none of those is still leased. Its outcomes are proposed again, because their tokens make them idempotent.
func (s *Service) exchangeOnce(ctx context.Context, req *pb.ExchangeRequest) (*pb.ExchangeResponse, error) {
	heard, deadline := s.dispatch.losses.now(), time.Now().Add(message.ExchangeWait(req))
	own, err := s.claimRequest(ctx, req.GetSessionId(), req.GetRequestId(), deadline)
	if err != nil {
		return nil, err
	}
	var granted, replayed []task.Leased
	if own != nil {
		defer func() { s.replays.release(own, granted, s.endedResponses) }()
	}
	session, err := s.session(ctx, req.GetSessionId()) // it may have ended or begun to drain during the wait
	if err != nil {
		return nil, err
	}
	maxTasks := 0
	if own != nil && !session.Draining {
		if replayed, err = s.replayable(ctx, session.ID, own.previous); err != nil {
			return nil, err
		}
		if len(replayed) == 0 {
			maxTasks = int(req.GetMaxTasks())
		}
	}
	out, granted, err := s.exchange(ctx, &session, req, heard, maxTasks, max(time.Until(deadline), 0))
	if err != nil || len(replayed) == 0 {
		return out, err
	}
	if len(req.GetOutcomes()) > 0 { // leases may have ended while the outcomes were committed
		if replayed, err = s.replayable(ctx, session.ID, replayed); err != nil {
			return nil, err
		}
	}
	out.Replayed = new(true)
	if out.Tasks, err = s.leased(ctx, session.ID, replayed, true); err != nil {
		return nil, err
	}
	return out, nil
}

// exchange records the outcomes of a request and leases up to maxTasks. It returns the response and the tasks in it. heard is when
// the request arrived; see lossLedger.
func (s *Service) exchange(
	ctx context.Context, session *task.Session, req *pb.ExchangeRequest, heard uint64, maxTasks int, wait time.Duration,
) (out *pb.ExchangeResponse, tasks []task.Leased, err error) {
	out = &pb.ExchangeResponse{Drain: session.Draining}
	outcomes := s.outcomes(session.ID, req.GetOutcomes(), func(token uint64, err error) {
		out.Refused = append(out.Refused, &pb.Refusal{Token: token, Status: fault.Part(err)})
	})
	call := newLeaseCall()
	t := newLeaseRequester(session, call.deliver)
	t.heard.Store(heard)
	if !session.Draining {
		t.capacity = maxTasks
	}
	switch {
	case len(outcomes) > 0:
		tasks, err = s.finishAndLease(ctx, t, call, outcomes, out)
	case t.capacity > 0:
		tasks, err = s.await(ctx, t, call, wait)
	}
	if errors.Is(err, errDrained) {
		out.Drain, err = true, nil
	}
	if err != nil {
		return nil, nil, err
	}
	tasks = s.fitting(session.ID, tasks)
	if out.Tasks, err = s.leased(ctx, session.ID, tasks, false); err != nil {
		return nil, nil, err
	}
	return out, tasks, nil
}

func checkExchange(req *pb.ExchangeRequest) error {
	switch {
	case len(req.GetStarted()) > message.MaxHeld:
		return fault.Invalid("started has %d tokens, but a worker holds at most %d leases", len(req.GetStarted()), message.MaxHeld)
	case len(req.GetOutcomes()) > message.MaxOutcomes:
		return fault.OverLimit("outcomes", len(req.GetOutcomes()), "elements", message.MaxOutcomes, fault.SplitRequest)
	case req.GetMaxTasks() > message.MaxLeaseCall:
		return fault.Invalid("max_tasks must be 0 to %d, not %d", message.MaxLeaseCall, req.GetMaxTasks())
	}
	return checkLease(&pb.LeaseRequest{SessionId: req.GetSessionId(), WaitSeconds: req.GetWaitSeconds(), RequestId: req.GetRequestId()})
}

// finishAndLease records outcomes, adds their acknowledgements to out, and returns the tasks that were leased with the last of them.
// After an error, leases that were already granted are released.
func (s *Service) finishAndLease(
	ctx context.Context, t *leaseRequester, call *leaseCall, outcomes []task.Outcome, out *pb.ExchangeResponse,
) ([]task.Leased, error) {
	out.Acked = make([]uint64, 0, len(outcomes))
	for len(outcomes) > 0 {
		n := nextFinish(outcomes)
		part, rest := outcomes[:n:n], outcomes[n:]
		var leasing *leaseRequester
		if len(rest) == 0 && t.capacity > 0 {
			leasing = t
			call.acceptEmpty()
		}
		if err := s.acknowledge(ctx, part, s.dispatch.finishOnce(part, leasing), out); err != nil {
			s.abandon(t.session, call)
			return nil, err
		}
		outcomes = rest
	}
	if t.capacity == 0 {
		return nil, nil
	}
	g := <-call.got // delivered with the result of the last part
	return g.tasks, g.err
}

// finishResult is the result of a Finish command.
type finishResult struct {
	items []task.Item
	err   error
}

// finishOnce proposes outcomes and, unless t is nil, its only Lease command in the same entry.
func (d *dispatcher) finishOnce(outcomes []task.Outcome, t *leaseRequester) <-chan finishResult {
	cs, requested := []task.Command{&task.Finish{Outcomes: outcomes}}, 0
	if t != nil {
		d.mu.Lock()
		requested = t.available()
		cs, t.retired = append(cs, t.requestLeases(requested)), true
		d.mu.Unlock()
	}
	done := make(chan finishResult, 1)
	d.node.Submit(cs, true, func(rs []task.Result, err error) {
		d.reported(outcomes)
		if t != nil {
			d.granted(t, requested, resultAt(rs, 1), err)
		}
		if err == nil {
			err = rs[0].Code.Err()
		}
		done <- finishResult{resultAt(rs, 0).Items, err}
	})
	return done
}

// acknowledge waits for the result of a Finish command, and adds each outcome to out as acknowledged or refused.
func (s *Service) acknowledge(ctx context.Context, outcomes []task.Outcome, done <-chan finishResult, out *pb.ExchangeResponse) error {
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
		_, err := s.stateAfter(ctx, &outcomes[i], &result.items[i])
		if err == nil {
			out.Acked = append(out.Acked, outcomes[i].Token)
			continue
		}
		if refusal := (*fault.Task)(nil); !errors.As(err, &refusal) { // the history is unreadable, so the request must be retried
			return err
		}
		out.Refused = append(out.Refused, &pb.Refusal{Token: outcomes[i].Token, Status: fault.Part(err)})
	}
	return nil
}
