package work

import (
	"context"
	"slices"

	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// A worker reports which tasks it has started, because a worker death counts only against those. It
// calls the handler of a task that allows one death only after the response. A lease can end just
// before its start is saved, for example by a reset, and its task is then requeued. The response
// must say so, or the task would start twice.

// saveStarts records the starts of a session's leases, and then returns the leases that the session
// still holds. Those whose tasks allow one death can no longer end without counting it.
func (s *Service) saveStarts(
	ctx context.Context, session uint64, tokens []uint64,
) (held []task.LeaseRef, err error) {
	s.node.Sessions().MarkStarted(session, tokens)
	if err := s.node.Sessions().SaveStarts(ctx, session); err != nil {
		return nil, err
	}

	var unrecorded []task.LeaseRef
	open := false
	s.node.Inspect(func(state task.View) {
		_, _, open = state.SessionHeld(session)
		held = state.SessionLeases(session)
		unrecorded = state.UnrecordedLeases(session)
	})

	reported := func(lease task.LeaseRef) bool { return slices.Contains(tokens, lease.Token) }
	switch {
	case !open:
		return nil, task.UnknownSession
	case slices.ContainsFunc(unrecorded, reported): // the keeper forgets starts at an election
		return nil, fault.Unavailable("unknown_outcome", "the leader changed before the starts were saved: retry the request")
	}
	return held, nil
}

// saveExchangeStarts saves the starts that an exchange reports. It returns a refusal for each of
// their leases that has ended, unless the request has its outcome, which gets its own response.
func (s *Service) saveExchangeStarts(
	ctx context.Context, req *pb.ExchangeRequest,
) (refusals []*pb.Refusal, err error) {
	if len(req.GetStarted()) == 0 {
		return nil, nil
	}
	held, err := s.saveStarts(ctx, req.GetSessionId(), req.GetStarted())
	if err != nil {
		return nil, err
	}

	known := make(map[uint64]bool, len(held))
	for _, lease := range held {
		known[lease.Token] = true
	}
	for _, outcome := range req.GetOutcomes() {
		known[outcome.GetToken()] = true
	}
	for _, token := range req.GetStarted() {
		if !known[token] {
			refusals = append(refusals, newRefusal(token, task.StaleToken))
		}
	}
	return refusals, nil
}
