package watch

import (
	"context"
	"math"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/raftfsm"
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

// WaitTask returns when the task has ended, has left the given state or has saved the given
// checkpoint, or after a timeout.
func (s *Service) WaitTask(ctx context.Context, req *pb.WaitTaskRequest) (*pb.WaitTaskResponse, error) {
	ref, err := message.ParseTaskRef("id", req.GetId(), req)
	if err != nil {
		return nil, err
	}
	wait, err := WaitDuration(req.GetWaitSeconds())
	if err != nil {
		return nil, err
	}
	leaves, ok := message.ParseState(req.GetLeavesState())
	if !ok && req.GetLeavesState() != pb.Task_unspecified || leaves.Finished() {
		return nil, fault.Invalid(
			"leaves_state must be scheduled, blocked, pending, running or dead_letter: finished tasks do not change state")
	}
	if err := s.checkCheckpoint(req); err != nil {
		return nil, err
	}
	id, err := node.FindTask(ctx, s.node, ref, false)
	if err != nil {
		return nil, err
	}
	ctx, end := s.Within(ctx)
	defer end()
	out, err := s.wait(ctx, &awaited{req, id, leaves}, wait)
	if err != nil && ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return out, err
}

// WaitDuration validates and converts the field wait_seconds.
func WaitDuration(seconds float64) (time.Duration, error) {
	switch {
	case seconds == 0:
		return defaultWait, nil
	case math.IsNaN(seconds) || seconds < 0 || seconds > maxWait:
		return 0, fault.Invalid("wait_seconds must be 0 to %d", maxWait)
	}
	return time.Duration(seconds * float64(time.Second)), nil
}

// Await makes a request of another service wait on the leader for up to d. It calls check at once,
// and again when the task changes its state or the channel from the last call is closed. It returns
// when check returns no channel.
func (s *Service) Await(ctx context.Context, id task.ID, d time.Duration, check func(context.Context) (<-chan struct{}, error)) error {
	team := access.From(ctx).Team()
	if !s.waiters.Take(team, 1) {
		return fault.ErrWaiters
	}
	defer s.waiters.Release(team, 1)
	ctx, end := s.Within(ctx)
	defer end()

	filter := &task.EventFilter{IDs: map[task.ID]struct{}{id: {}}}
	anyEvent := func(*task.Event) bool { return true }
	return s.waitUntil(ctx, filter, anyEvent, d, func(why wakeup) (bool, <-chan struct{}, error) {
		if why.timedOut {
			return true, nil, nil
		}
		changed, err := check(ctx)
		return changed == nil, changed, err
	})
}

// wakeup says why a waiting request checks its condition.
type wakeup struct {
	first    bool // it has not waited yet
	matched  bool // the last notification had an event that it wants
	timedOut bool // this is the last check
}

// waitUntil calls check at once, after each notification of events, when the channel from its last
// call is closed, and at the timeout. It returns check's error once check is done or the time is up.
// It subscribes before the first check, so that no change is missed in between.
func (s *Service) waitUntil(
	ctx context.Context,
	filter *task.EventFilter,
	wants func(*task.Event) bool,
	timeout time.Duration,
	check func(wakeup) (done bool, changed <-chan struct{}, err error),
) error {
	sub := s.dispatcher.subscribe(filter, wants)
	defer s.dispatcher.unsubscribe(sub)
	s.metrics.waiters.Inc()
	defer s.metrics.waiters.Dec()
	timer := time.NewTimer(timeout)
	defer timer.Stop()

	why := wakeup{first: true}
	for {
		done, changed, err := check(why)
		if done || why.timedOut {
			return err
		}
		why.first = false

		select {
		case <-changed:
		case <-sub.woken:
			why.matched = s.dispatcher.collect(sub).matched
		case <-timer.C:
			why.timedOut = true
		case <-s.dispatcher.notLeader():
			return node.NotLeader(s.node)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// checkCheckpoint validates the fields of a wait for a checkpoint.
func (s *Service) checkCheckpoint(req *pb.WaitTaskRequest) error {
	switch name := req.GetCheckpoint(); {
	case name == "" && req.GetAfter() != 0:
		return fault.Invalid("after requires checkpoint")
	case name == "":
		return nil
	case req.GetLeavesState() != pb.Task_unspecified:
		return fault.Invalid("checkpoint cannot be combined with leaves_state")
	case message.CheckEntryName(name) != nil:
		return fault.Invalid("checkpoint must have up to %d bytes without control characters", task.MaxEntryName)
	}
	var level uint32
	s.node.Machine(func(m *task.Machine) { level = m.FeatureLevel() })
	if level < task.LevelCheckpointEvents && s.node.Serving() { // another member may lag behind, and its read finds the leader
		return fault.New(codes.FailedPrecondition, "feature_level",
			"a wait for a checkpoint requires feature level %d: finish upgrading all members", task.LevelCheckpointEvents)
	}
	return nil
}

// awaited is what a valid request waits for.
type awaited struct {
	*pb.WaitTaskRequest
	id     task.ID
	leaves task.State
}

// wait implements WaitTask.
func (s *Service) wait(ctx context.Context, a *awaited, d time.Duration) (*pb.WaitTaskResponse, error) {
	team := access.From(ctx).Team()
	if !s.waiters.Take(team, 1) {
		return s.refuseWait(ctx, a)
	}
	defer s.waiters.Release(team, 1)

	var out *pb.WaitTaskResponse
	check := func(why wakeup) (done bool, _ <-chan struct{}, err error) {
		// The first read is linearizable. Later reads follow events that this member has applied.
		stale := !why.first
		out, err = s.read(ctx, a, stale, why.matched)
		done = err != nil || out.GetDone()
		return done, nil, err
	}
	filter := &task.EventFilter{
		IDs:         map[task.ID]struct{}{a.id: {}},
		Checkpoints: a.GetCheckpoint() != "",
	}
	if err := s.waitUntil(ctx, filter, a.wants, d, check); err != nil {
		return nil, err
	}
	return out, nil
}

// refuseWait handles a request that is not allowed to wait. If the request names a checkpoint and
// the wait is already over, it returns the result, so that clients can still poll.
func (s *Service) refuseWait(ctx context.Context, a *awaited) (*pb.WaitTaskResponse, error) {
	if a.GetCheckpoint() != "" {
		if out, err := s.read(ctx, a, false, false); err != nil || out.GetDone() {
			return out, err
		}
	}
	return nil, fault.ErrWaiters
}

// read returns the response for the task's current state. left means that an event has shown the
// task leaving a.leaves.
func (s *Service) read(ctx context.Context, a *awaited, stale, left bool) (*pb.WaitTaskResponse, error) {
	t, at, err := node.ReadTask(ctx, s.node, a.id, stale)
	if err != nil {
		return nil, err
	}
	out := &pb.WaitTaskResponse{Task: message.ViewTask(&t, a.GetOmitPayload()), Done: ended(t.State), Position: at.String()}
	if a.leaves != task.None {
		out.Done = left || t.State != a.leaves
	}
	if a.GetCheckpoint() == "" {
		return out, nil
	}
	// The checkpoint is read second, so a task that has ended has its last value.
	err = s.node.Read(ctx, true, func(v *raftfsm.View) error {
		e, err := v.SavedCheckpoint(a.id, a.GetCheckpoint(), a.GetAfter())
		if e != nil {
			out.Checkpoint, out.Done = message.ViewEntry(e), true
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// wants reports whether an event may end the wait.
func (a *awaited) wants(e *task.Event) bool {
	if a.leaves != task.None {
		return e.From == a.leaves && e.To != a.leaves
	}
	return e.Kind == task.EventCheckpoint || e.To == task.None || ended(e.To)
}

// ended reports whether s is a state that a task leaves only through manual action, if at all.
func ended(s task.State) bool { return s.Finished() || s == task.DeadLetter }
