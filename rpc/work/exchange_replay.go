package work

import (
	"context"
	"time"

	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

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
	arrivedAt := s.dispatch.losses.now()
	deadline := time.Now().Add(message.ExchangeWait(req))

	// The claim is nil if a long poll with the same ID still holds it at the deadline. This
	// request then records its outcomes, but returns no tasks.
	claim, err := s.claimRequest(ctx, req.GetSessionId(), req.GetRequestId(), deadline)
	if err != nil {
		return nil, err
	}
	var granted []task.Leased // the newly leased tasks, which the claim keeps for the next retry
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
	resp, leased, err := s.exchange(ctx, &session, req, arrivedAt, maxTasks, wait)
	granted = leased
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
