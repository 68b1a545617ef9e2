package tasks

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/internal/stepstream"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/rpc/work"
	"github.com/rowlock/rowlock/task"
)

// StepService implements rowlock.v1.StepService. The methods for workers are in step_worker.go.
type StepService struct {
	pb.UnimplementedStepServiceServer
	node    node.StepKeeper
	workers *work.Service
	streams *stepstream.Service
	now     func() time.Time
}

// NewStepService returns the step service. It passes the text that steps stream on to streams.
func NewStepService(n node.StepKeeper, workers *work.Service, streams *stepstream.Service, now func() time.Time) *StepService {
	return &StepService{node: n, workers: workers, streams: streams, now: now}
}

// SignalTask sends a signal to a task.
func (s *StepService) SignalTask(ctx context.Context, req *pb.SignalTaskRequest) (*pb.SignalTaskResponse, error) {
	c, err := message.Signal(req)
	if err != nil {
		return nil, err
	}
	if c.Start != nil {
		c.Start.Follow(leasesOfCaller(ctx, s.node).usable(req.GetStart().GetAddedBy()))
	}
	item, err := s.proposeOne(ctx, req.GetRequestId(), c)
	switch {
	case err != nil:
		return nil, err
	case c.ID != 0 && item.ID != c.ID:
		return nil, fault.ErrMixedUp
	case c.Start != nil && item.ID == 0 && item.Code.Err() != nil:
		return nil, startRefusal(c, item.Code)
	case item.ID == 0:
		return nil, message.NoHolder(c.Queue, c.UniqueKey)
	case item.Code == task.NotLive:
		t, err := s.finishedTask(ctx, item.ID)
		if err != nil {
			return nil, err
		}
		if !t.Received(c) {
			return nil, fault.New(codes.FailedPrecondition, "signal_too_late", "the signal is too late: task %s is %s", t.ID, t.State)
		}
	case item.Code.Err() != nil:
		return nil, &fault.Task{ID: item.ID, Code: item.Code}
	}
	out := &pb.SignalTaskResponse{TaskId: item.ID.String(), Duplicate: item.Code != task.OK}
	switch item.Other {
	case task.SignalQueued:
		out.Queued = new(true)
	case task.SignalStarted:
		out.Started = new(true)
	}
	return out, nil
}

// startRefusal returns the error for a task that a message could not start.
func startRefusal(c *task.Signal, code task.Code) error {
	if code == task.NoSuchBatch || code == task.BatchClosed {
		return &fault.Batch{ID: c.Start.Batch, Code: code}
	}
	return code
}

// proposeOne proposes a command whose result has one item.
func (s *StepService) proposeOne(ctx context.Context, requestID string, c task.Command) (task.Item, error) {
	if err := message.CheckRequestID(requestID); err != nil {
		return task.Item{}, err
	}
	res, err := node.Propose(ctx, s.node, onceFor(requestID, kindsOf(c), c), false)
	if err != nil {
		return task.Item{}, err
	}
	if len(res.Items) != 1 {
		return task.Item{}, fault.ErrMixedUp
	}
	return res.Items[0], nil
}

// finishedTask reads a task for which a command returned NotLive.
func (s *StepService) finishedTask(ctx context.Context, id task.ID) (task.Task, error) {
	t, _, err := node.ReadTask(ctx, s.node, id, false)
	if err == nil && !t.State.Finished() {
		err = fault.Unavailable("resolve_again", "task %s was imported during the request: retry it", id)
	}
	return t, err
}

// ListSteps returns a page of a task's journal.
func (s *StepService) ListSteps(ctx context.Context, req *pb.ListStepsRequest) (*pb.ListStepsResponse, error) {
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
		if j := message.ViewJournal(&page); j != nil {
			out.Journal = j
		}
		for _, e := range out.GetJournal().GetEntries() {
			if req.GetOmitValues() {
				e.ErrorDetail = nil
			}
		}
		p.RespondsAbout(queue)
		return err
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// ReadStream returns the next events of a step's stream.
func (s *StepService) ReadStream(ctx context.Context, req *pb.ReadStreamRequest) (*pb.ReadStreamResponse, error) {
	return s.streams.Read(ctx, req)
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

// addJournals adds the first page of its journal to each task that has one. The page may be newer
// than the task.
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
