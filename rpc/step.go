package rpc

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/rpc/work"
	"github.com/rowlock/rowlock/task"
)

// stepService implements rowlock.v1.StepService. The methods for workers are in step_worker.go.
type stepService struct {
	pb.UnimplementedStepServiceServer
	node    node.StepKeeper
	workers *work.Service
	limits  message.Limits
	now     func() time.Time
}

// SignalTask sends a signal to a task.
func (s *stepService) SignalTask(ctx context.Context, req *pb.SignalTaskRequest) (*pb.SignalTaskResponse, error) {
	c, err := s.newSignal(req)
	if err != nil {
		return nil, err
	}
	item, err := s.proposeOne(ctx, req.GetRequestId(), c)
	switch {
	case err != nil:
		return nil, err
	case c.ID != 0 && item.ID != c.ID:
		return nil, fault.ErrMixedUp
	case item.ID == 0:
		return nil, fault.NotFound("no task in queue %q holds the unique key %q: it was not enqueued yet, has finished or is a dead letter",
			c.Queue, message.Clip(c.UniqueKey))
	case item.Code == task.NotLive:
		t, err := s.finishedTask(ctx, item.ID)
		if err != nil {
			return nil, err
		}
		if !t.HasSignal(c.Name) {
			return nil, fault.New(codes.FailedPrecondition, "signal_too_late", "the signal is too late: task %s is %s", t.ID, t.State)
		}
	case item.Code.Err() != nil:
		return nil, &fault.Task{ID: item.ID, Code: item.Code}
	}
	return &pb.SignalTaskResponse{TaskId: item.ID.String(), Duplicate: item.Code != task.OK}, nil
}

func (s *stepService) newSignal(req *pb.SignalTaskRequest) (c *task.Signal, err error) {
	c = &task.Signal{Queue: req.GetQueue(), UniqueKey: req.GetUniqueKey(), Name: req.GetName()}
	if err := message.CheckEntryName(c.Name); err != nil {
		return nil, err
	}
	if c.Payload, err = s.limits.Payload(req.GetPayload(), req.GetPayloadJson()); err != nil {
		return nil, err
	}
	switch byKey := c.Queue != "" || c.UniqueKey != ""; {
	case byKey == (req.GetTaskId() != ""), byKey && (c.Queue == "" || c.UniqueKey == ""):
		return nil, fault.Invalid("either task_id, or queue and unique_key, are required")
	case byKey:
		if err := message.CheckQueue("", "queue", c.Queue); err != nil {
			return nil, err
		}
		return c, message.CheckLength("", "unique_key", c.UniqueKey, message.MaxUniqueKey)
	}
	if c.ID, err = message.TaskID("task_id", req.GetTaskId()); err == nil && c.ID == 0 {
		err = fault.Invalid("task_id is not a valid task ID: IDs start at 1")
	}
	return c, err
}

// proposeOne proposes a command whose result has one item.
func (s *stepService) proposeOne(ctx context.Context, requestID string, c task.Command) (task.Item, error) {
	if err := message.CheckRequestID(requestID); err != nil {
		return task.Item{}, err
	}
	res, err := node.Propose(ctx, s.node, node.Once(requestID, c), false)
	if err != nil {
		return task.Item{}, err
	}
	if len(res.Items) != 1 {
		return task.Item{}, fault.ErrMixedUp
	}
	return res.Items[0], nil
}

// finishedTask reads a task for which a command returned NotLive.
func (s *stepService) finishedTask(ctx context.Context, id task.ID) (task.Task, error) {
	t, _, err := node.ReadTask(ctx, s.node, id, false)
	if err == nil && !t.State.Finished() {
		err = fault.Unavailable("resolve_again", "task %s was imported during the request: retry it", id)
	}
	return t, err
}

// ListSteps returns a page of a task's journal.
func (s *stepService) ListSteps(ctx context.Context, req *pb.ListStepsRequest) (*pb.ListStepsResponse, error) {
	id, err := message.TaskID("task_id", req.GetTaskId())
	if err != nil {
		return nil, err
	}
	out := &pb.ListStepsResponse{Journal: &pb.Journal{}}
	err = s.node.Read(ctx, req.GetStale(), func(v *raftfsm.View) error {
		p := permit.From(ctx)
		if err := p.Task(v, id); err != nil {
			return err
		}
		page, queue, err := listedJournal(v, p, id, req)
		if page.Total > 0 {
			out.Journal = message.ViewJournal(&page)
		}
		if !p.Reads(queue) {
			permit.RedactJournal(out.GetJournal())
			out.Redacted = new(true)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// listedJournal returns the requested page and the task's queue.
func listedJournal(v *raftfsm.View, p *permit.Permit, id task.ID, req *pb.ListStepsRequest) (task.JournalPage, string, error) {
	values := func(queue string) bool { return !req.GetOmitValues() && p.Reads(queue) }
	if queue := v.LiveQueue(id); queue != "" {
		page, err := v.ReadJournal(id, req.GetAfter(), message.JournalPage, values(queue))
		return page, queue, err
	}
	t, ok, err := v.Task(id)
	if err != nil {
		return task.JournalPage{}, "", err
	}
	if !ok {
		return task.JournalPage{}, "", &fault.Task{ID: id, Code: task.NotLive}
	}
	page, err := v.FinishedJournal(&t, req.GetAfter(), message.JournalPage, values(t.Queue))
	return page, t.Queue, err
}

// RetryFromStep rewinds a live task, or enqueues a finished one again with the beginning of its journal.
func (s *stepService) RetryFromStep(ctx context.Context, req *pb.RetryFromStepRequest) (*pb.RetryFromStepResponse, error) {
	id, err := message.TaskID("task_id", req.GetTaskId())
	if err != nil {
		return nil, err
	}
	if err := message.CheckEntryName(req.GetName()); err != nil {
		return nil, err
	}
	var removed []task.JournalEntry
	err = s.node.Read(ctx, false, func(v *raftfsm.View) error {
		removed = v.RemovedBy(id, req.GetName())
		return nil
	})
	if err != nil {
		return nil, err
	}
	item, err := s.proposeOne(ctx, req.GetRequestId(), &task.Rewind{ID: id, Name: req.GetName()})
	switch {
	case err != nil:
	case item.ID != id:
		err = fault.ErrMixedUp
	case item.Code == task.NotLive:
		item, removed, err = s.repeatFrom(ctx, id, req)
	}
	if err != nil {
		return nil, err
	}
	if item.Code != task.OK {
		return nil, &fault.Task{ID: item.ID, Code: item.Code, State: item.State}
	}
	const limit = 100
	out := &pb.RetryFromStepResponse{TaskId: item.ID.String(), RemovedTotal: uint32(len(removed))}
	for i := range removed[:min(len(removed), limit)] {
		e := message.ViewEntry(&removed[i])
		out.Removed = append(out.Removed, &pb.JournalEntry{Kind: e.GetKind(), Name: e.GetName(), State: e.GetState()})
	}
	return out, nil
}

// repeatFrom enqueues a finished task again, and returns the journal entries that the new task does not inherit.
func (s *stepService) repeatFrom(ctx context.Context, id task.ID, req *pb.RetryFromStepRequest) (task.Item, []task.JournalEntry, error) {
	t, err := s.finishedTask(ctx, id)
	if err != nil {
		return task.Item{}, nil, err
	}
	again := message.RetryOf(&t, s.now().UnixMicro())
	steps, found := t.StepsBefore(req.GetName())
	if !found {
		return task.Item{ID: id, Code: task.NoSuchStep}, nil, nil
	}
	for i := range steps {
		if e := &steps[i]; e.Omitted && e.Kind != task.EntryChild && e.State != task.EntryFailed {
			return task.Item{}, nil, fault.New(codes.FailedPrecondition, "value_not_kept",
				"task %s is %s, and the history does not keep the value of %q (%d bytes): retry the task from that entry or from the beginning",
				id, t.State, e.Name, e.ValueLen)
		}
	}
	again.Steps = steps
	removed := t.RemovedBy(req.GetName())
	// This comes first, so that the old children have ended and released their unique keys before the new ones are spawned.
	if err := s.cancelChildren(ctx, id, removed); err != nil {
		return task.Item{}, nil, err
	}
	item, err := s.proposeOne(ctx, message.RequestPart(req.GetRequestId(), 1), &task.Enqueue{Tasks: []task.NewTask{again}})
	return item, removed, err
}

// cancelChildren cancels the live children among the entries of a finished task.
func (s *stepService) cancelChildren(ctx context.Context, parent task.ID, entries []task.JournalEntry) error {
	var live []task.ID
	err := s.node.Read(ctx, true, func(v *raftfsm.View) error {
		for i := range entries {
			if child, ok := v.Machine.Task(entries[i].Child); ok && child.IsChildOf(parent) {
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

// addJournals adds the first page of its journal to each task that has one. The page may be newer than the task.
func addJournals(ctx context.Context, n node.Reader, tasks ...*pb.Task) error {
	for _, t := range tasks {
		if t.GetJournal() == nil {
			continue
		}
		id, err := task.ParseID(t.GetId())
		if err != nil {
			return err
		}
		err = n.Read(ctx, true, func(v *raftfsm.View) error {
			page, err := v.ReadJournal(id, 0, task.JournalPageBytes, true)
			if page.Total > 0 {
				t.Journal = message.ViewJournal(&page)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}
