package rpc

import (
	"context"
	"strings"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/internal/intake"
	"github.com/rowlock/rowlock/rpc/internal/slots"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// teamCalls limits the short requests in progress of callers that are restricted to some queues.
// The budget for requests does not charge small ones, so the goroutines of one team's requests
// could otherwise exhaust the member's memory.
type teamCalls struct {
	// Workers have their own slots, so that a team's producers cannot keep it from finishing tasks.
	workers, others *slots.Pool
	records         teamRecords
}

// newTeamCalls returns nil, which limits nothing, if limit is 0.
func newTeamCalls(limit int, crowded func() bool) *teamCalls {
	if limit == 0 {
		return nil
	}
	return &teamCalls{
		workers: slots.New(limit), others: slots.New(limit), records: teamRecords{crowded: crowded, counts: map[task.Team]int{}},
	}
}

// limited wraps a handler that runs after authorization.
func (c *teamCalls) limited(method string, handler grpc.UnaryHandler) grpc.UnaryHandler {
	if c == nil {
		return handler
	}
	return func(ctx context.Context, req any) (any, error) {
		pool := c.others
		team := access.From(ctx).Team()
		if team == "" || team == access.Everything {
			return handler(ctx, req)
		}
		if strings.HasPrefix(method[1:], pb.WorkerService_ServiceDesc.ServiceName) || method == pb.StepService_WriteJournal_FullMethodName {
			pool = c.workers
		}
		if err := c.records.admit(team, req); err != nil {
			return nil, err
		}
		if !pool.Take(team, 1) {
			return nil, intake.ErrOverloaded
		}
		defer pool.Release(team, 1)
		return handler(ctx, req)
	}
}
