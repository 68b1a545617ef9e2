package work

import (
	"context"
	"slices"
	"time"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/task"
)

// claimRequest claims the request ID of an exchange, after any request in flight with the same ID
// has returned. It waits for a long poll only until the deadline, and then returns nil.
func (s *Service) claimRequest(ctx context.Context, session uint64, requestID string, deadline time.Time) (*claim, error) {
	for {
		c, own := s.replays.acquire(session, requestID, time.Until(deadline) > 0)
		if own {
			return c, nil
		}
		if released, err := s.awaitRelease(ctx, c, deadline); !released {
			return nil, err
		}
	}
}

func (s *Service) awaitRelease(ctx context.Context, other *claim, deadline time.Time) (released bool, err error) {
	var timeout <-chan time.Time
	if other.polls {
		team := access.From(ctx).Team()
		if !s.waiting.Take(team, 1) {
			return false, fault.ErrLong
		}
		defer s.waiting.Release(team, 1)
		timeout = time.After(time.Until(deadline))
	}
	s.retries.Add(1)
	defer s.retries.Add(-1)
	select {
	case <-other.done:
		return true, nil
	case <-timeout:
		return false, nil
	case <-ctx.Done():
		return false, ctx.Err()
	}
}

// replayable returns the tasks of an earlier response that the session still holds, and that are
// not being released.
func (s *Service) replayable(ctx context.Context, session uint64, previous []task.Leased) ([]task.Leased, error) {
	if len(previous) == 0 {
		return nil, nil
	}
	// This comes first, because unlisted forgets a release once it is applied.
	tasks := s.unlistedOf(session).prepareResend(previous)
	// A deposed leader does not know which leases its successor has released, so confirm the
	// leadership.
	if err := s.node.Read(ctx, false, func(*raftfsm.View) error { return nil }); err != nil {
		return nil, err
	}
	s.node.Inspect(func(state task.View) {
		tasks = slices.DeleteFunc(tasks, func(t task.Leased) bool { return !stillLeased(state, &t) })
	})
	for i := range tasks {
		tasks[i].Redelivered = true
	}
	return tasks, nil
}

// endedResponses filters a list in place, and returns the responses whose leases have all ended.
func (s *Service) endedResponses(list []*response) []*response {
	s.node.Inspect(func(state task.View) {
		list = slices.DeleteFunc(list, func(r *response) bool {
			return slices.ContainsFunc(r.tasks, func(t task.Leased) bool { return stillLeased(state, &t) })
		})
	})
	return list
}

func stillLeased(state task.View, t *task.Leased) bool {
	_, token, ok := state.LeaseOf(t.ID)
	return ok && token == t.Token
}
