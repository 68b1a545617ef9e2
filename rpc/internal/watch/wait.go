package watch

import (
	"context"
	"math"
	"time"

	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

const (
	// defaultWait and maxWait are the default and maximum timeouts of WaitTask.
	defaultWait = 30 * time.Second
	maxWait     = 60 // seconds
)

// WaitTask returns when the task has ended or has left the given state, or after a timeout.
func (s *Service) WaitTask(ctx context.Context, req *pb.WaitTaskRequest) (*pb.WaitTaskResponse, error) {
	id, err := message.TaskID("id", req.GetId())
	if err != nil {
		return nil, err
	}
	wait := defaultWait
	if seconds := req.GetWaitSeconds(); seconds != 0 {
		if math.IsNaN(seconds) || seconds < 0 || seconds > maxWait {
			return nil, fault.Invalid("wait_seconds must be 0 to %d", maxWait)
		}
		wait = time.Duration(seconds * float64(time.Second))
	}
	leaves, ok := message.ParseState(req.GetLeavesState())
	if !ok && req.GetLeavesState() != pb.Task_unspecified || leaves.Finished() {
		return nil, fault.Invalid(
			"leaves_state must be scheduled, blocked, pending, running or dead_letter: finished tasks do not change state")
	}
	ctx, end := s.Within(ctx)
	defer end()
	out, err := s.wait(ctx, id, leaves, wait, req.GetOmitPayload())
	if err != nil && ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return out, err
}

// wait implements WaitTask. It subscribes before it first reads the task, so that no change is missed in between.
func (s *Service) wait(ctx context.Context, id task.ID, leaves task.State, d time.Duration, omit bool) (*pb.WaitTaskResponse, error) {
	team := access.From(ctx).Team()
	if !s.waiters.Take(team, 1) {
		return nil, fault.ErrWaiters
	}
	defer s.waiters.Release(team, 1)
	sub := s.dispatcher.subscribe(&task.EventFilter{IDs: map[task.ID]struct{}{id: {}}}, awaited(leaves))
	defer s.dispatcher.unsubscribe(sub)
	s.metrics.waiters.Inc()
	defer s.metrics.waiters.Dec()
	timer := time.NewTimer(d)
	defer timer.Stop()
	// The first read is linearizable. Later reads follow events that this member has applied, so they can be stale reads.
	for stale, left, over := false, false, false; ; stale = true {
		t, at, err := node.ReadTask(ctx, s.node, id, stale)
		if err != nil {
			return nil, err
		}
		done := ended(t.State)
		if leaves != task.None {
			done = left || t.State != leaves
		}
		if done || over {
			return &pb.WaitTaskResponse{Task: message.ViewTask(&t, omit), Done: done, Position: at.String()}, nil
		}
		select {
		case <-sub.woken:
			left = s.dispatcher.collect(sub).matched
		case <-s.dispatcher.notLeader():
			return nil, node.NotLeader(s.node)
		case <-timer.C:
			over = true
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// awaited returns the test for the event that a request waits for. If leaves is None, that is the end of the task.
func awaited(leaves task.State) func(*task.Event) bool {
	return func(e *task.Event) bool {
		if leaves != task.None {
			return e.From == leaves && e.To != leaves
		}
		return e.To == task.None || ended(e.To)
	}
}

// ended reports whether s is a state that a task leaves only through manual action, if at all.
func ended(s task.State) bool { return s.Finished() || s == task.DeadLetter }
