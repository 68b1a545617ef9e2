package tasks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// RetryFromStep rewinds a live task, or enqueues a finished one again with the beginning of its
// journal.
func (s *StepService) RetryFromStep(ctx context.Context, req *pb.RetryFromStepRequest) (*pb.RetryFromStepResponse, error) {
	id, err := message.TaskID("task_id", req.GetTaskId())
	if err != nil {
		return nil, err
	}
	if err := message.CheckEntryName(req.GetName()); err != nil {
		return nil, err
	}
	signals, err := signalRule(req.GetSignals())
	if err != nil {
		return nil, err
	}
	guard := newRetryGuard([]task.ID{id}, req.KeepDependencies, req.UnfinishedOnly)
	c := &task.Rewind{ID: id, Name: req.GetName(), Only: req.GetOnly(), Signals: signals, KeepDependencies: guard.keepDependencies}
	item, removed, err := s.rewind(ctx, req.GetRequestId(), c)
	switch {
	case err != nil:
	case item.ID != id:
		err = fault.ErrMixedUp
	case item.Code == task.NotLive:
		item, removed, err = s.repeatFrom(ctx, req.GetRequestId(), c, guard)
	case item.Code == task.SignalReceived:
		err = s.explainSignalReceived(c, item.State)
	case isGuarded(item.Code):
		err = errGuarded(s.node, item)
	}
	if err == nil && item.Code != task.OK {
		err = &fault.Task{ID: item.ID, Code: item.Code, State: item.State}
	}
	if err != nil {
		return nil, explainNoEntry(err, c.Name,
			"a task cannot go back to an entry that a checkpoint has forgotten, so name a listed one or enqueue a new task")
	}
	const limit = 100
	out := &pb.RetryFromStepResponse{TaskId: item.ID.String(), RemovedTotal: uint32(len(removed))}
	for i := range removed[:min(len(removed), limit)] {
		e := message.ViewEntry(&removed[i])
		out.Removed = append(out.Removed, &pb.JournalEntry{Kind: e.GetKind(), Name: e.GetName(), State: e.GetState()})
	}
	return out, nil
}

// CompleteStep records a result in place of a step's failure.
func (s *StepService) CompleteStep(ctx context.Context, req *pb.CompleteStepRequest) (*pb.CompleteStepResponse, error) {
	c, err := message.CompleteStep(req)
	if err != nil {
		return nil, err
	}
	item, err := s.proposeOne(ctx, req.GetRequestId(), c)
	switch {
	case err != nil:
		return nil, err
	case item.ID != c.ID:
		return nil, fault.ErrMixedUp
	case item.Code == task.NotLive:
		t, err := s.finishedTask(ctx, c.ID)
		if err != nil {
			return nil, err
		}
		return nil, &fault.Task{ID: c.ID, Code: task.WrongState, State: t.State}
	case item.Code == task.WrongState:
		return nil, fault.New(codes.FailedPrecondition, "wrong_state",
			"task %s is running, and its worker may be running the step: try again when the task waits, or pause its queue first", c.ID)
	case item.Code != task.OK:
		return nil, explainNoEntry(&fault.Task{ID: c.ID, Code: item.Code, State: item.State}, c.Name,
			"only a step that is listed as failed can be completed")
	}
	s.streams.Changed(c.ID)
	return &pb.CompleteStepResponse{State: message.States[item.State]}, nil
}

// explainNoEntry gives a NoSuchStep error the rule of the refused request. It returns other errors
// unchanged.
func explainNoEntry(err error, name, rule string) error {
	if e, ok := errors.AsType[*fault.Task](err); ok && e.Code == task.NoSuchStep {
		e.Text = fmt.Sprintf("the journal has no step %q: list the entries with 'rowlock task steps'; %s; "+
			"a step that crashes its worker leaves no entry and runs again at any retry, so fix the cause first", name, rule)
	}
	return err
}

// maxRewindRounds limits how often a Rewind is prepared again because its child has finished
// meanwhile.
const maxRewindRounds = 3

// rewind proposes c for a live task, and returns the entries that it repeats.
func (s *StepService) rewind(ctx context.Context, request string, c *task.Rewind) (item task.Item, removed []task.JournalEntry, err error) {
	for range maxRewindRounds {
		err = s.node.Read(ctx, false, func(v *raftfsm.View) error {
			removed = v.RepeatedBy(c)
			child, err := endedChild(v, c.ID, v.FailedChild(c))
			c.Child = task.EndedChild{ID: child.ID, State: child.State, Result: string(child.Result), TypesLen: child.TypesLen}
			return err
		})
		if err != nil {
			return item, nil, err
		}
		if item, err = s.proposeOne(ctx, request, c); err != nil || item.Code != task.ResolveAgain {
			break
		}
	}
	return item, removed, err
}

// endedChild returns the outcome of a child that is not live, and the zero value for one that is.
func endedChild(v *raftfsm.View, parent, id task.ID) (task.ParentOutcome, error) {
	if id == 0 {
		return task.ParentOutcome{}, nil
	}
	child, ok, err := v.Task(id)
	switch {
	case err != nil || !ok || !child.IsChildOf(parent):
		return task.ParentOutcome{ID: id}, err
	case child.State.Finished():
		return child.Outcome(), nil
	}
	return task.ParentOutcome{}, nil
}

// repeatFrom enqueues a finished task again, and returns the journal entries that the new task does
// not inherit.
func (s *StepService) repeatFrom(ctx context.Context, requestID string, c *task.Rewind, guard retryGuard) (task.Item, []task.JournalEntry, error) {
	t, err := s.finishedTask(ctx, c.ID)
	if err != nil {
		return task.Item{}, nil, err
	}
	first, err := s.planCopy(ctx, requestID, &t, guard)
	if err != nil {
		return task.Item{}, nil, err
	}
	if later := t.LaterSignals(c.Name); c.Signals == task.RefuseSignals && len(later) > 0 {
		return task.Item{}, nil, errSignalReceived(c, t.State, later)
	}
	again, removed, err := message.Rerun(&t, c, s.now().UnixMicro())
	if err != nil {
		return task.Item{}, nil, err
	}
	err = s.node.Read(ctx, false, func(v *raftfsm.View) error {
		return cmp.Or(addInputs(v, &t, &again), keepCompletedChild(v, &t, c, &again))
	})
	if err != nil {
		return task.Item{}, nil, err
	}
	// This comes first, so that the old children have ended and released their unique keys before
	// the new ones are spawned.
	if err := s.cancelChildren(ctx, c.ID, removed); err != nil {
		return task.Item{}, nil, err
	}
	item, err := s.proposeCopy(ctx, requestID, again, first)
	return item, removed, err
}

// planCopy guards the copy of a finished task. See copyPlanner.plan.
func (s *StepService) planCopy(ctx context.Context, requestID string, t *task.Task, guard retryGuard) (first *firstCopy, err error) {
	planner, err := newCopyPlanner(ctx, s.node, requestID, guard)
	if err != nil {
		return nil, err
	}
	err = s.node.Read(ctx, true, func(v *raftfsm.View) (err error) {
		if err := guard.checkCopy(v, t); err != nil {
			return err
		}
		first, err = planner.plan(v, t, 1)
		return err
	})
	return first, err
}

// proposeCopy enqueues the copy of a finished task. first may be nil.
func (s *StepService) proposeCopy(ctx context.Context, requestID string, again task.NewTask, first *firstCopy) (task.Item, error) {
	enqueue := &task.Enqueue{Tasks: []task.NewTask{again}}
	if first == nil {
		return s.proposeOne(ctx, message.RequestPart(requestID, 1), enqueue)
	}

	if err := claimCopies(ctx, s.node, first); err != nil {
		return task.Item{}, err
	}
	res, err := node.Propose(ctx, s.node, node.Once(first.requestID(), enqueue), false)
	if err != nil {
		return task.Item{}, err
	}
	if len(res.Items) != 1 {
		return task.Item{}, fault.ErrMixedUp
	}
	return res.Items[0], first.check(res)
}

// keepCompletedChild adds to a rerun the result of the failed child that c repeats alone, if that
// child has completed since.
func keepCompletedChild(v *raftfsm.View, t *task.Task, c *task.Rewind, again *task.NewTask) error {
	e, failed := t.FailedChild(c)
	if !failed {
		return nil
	}
	child, _, err := v.Task(e.Child)
	if err != nil || child.State != task.Completed || !child.IsChildOf(t.ID) {
		return err
	}
	e.Provisional = false
	e.Confirmed = false
	e.Follow(&child, 0) // workers read an omitted result from the history
	at, _ := slices.BinarySearchFunc(again.Steps, e.Number, func(e task.JournalEntry, n uint32) int { return cmp.Compare(e.Number, n) })
	again.Steps = slices.Insert(again.Steps, at, e)
	return nil
}

// cancelChildren cancels the live children among the entries of a finished task.
func (s *StepService) cancelChildren(ctx context.Context, parent task.ID, entries []task.JournalEntry) error {
	var live []task.ID
	err := s.node.Read(ctx, true, func(v *raftfsm.View) error {
		for i := range entries {
			if child, ok := v.Memory.Task(entries[i].Child); ok && child.IsChildOf(parent) {
				live = append(live, child.ID)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	for ids := range slices.Chunk(live, message.MaxIDs) {
		if _, err := node.Propose(ctx, s.node, &task.Cancel{IDs: ids}, false); err != nil {
			return err
		}
	}
	return nil
}
