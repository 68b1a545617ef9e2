package work

import (
	"context"
	"errors"

	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// This file commits the outcomes of an Exchange request (exchange.go), and leases the worker's
// next tasks in the same log entry. When that entry has been applied, its callback passes two
// results to the request's goroutine, in this order:
//
//  1. The leased tasks, through the request's leaseCall (lease.go).
//  2. The result of each outcome, on the channel that proposeFinish returns.
//
// The request waits for the second, and can then take the first without blocking.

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
			call.acceptEmpty() // respond even if no task is pending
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
