package tasks

import (
	"context"
	"errors"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/diagnosis"
	"github.com/rowlock/rowlock/rpc/internal/page"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// BatchService implements rowlock.v1.BatchService.
type BatchService struct {
	pb.UnimplementedBatchServiceServer
	node node.State
}

// NewBatchService returns the batch service.
func NewBatchService(n node.State) *BatchService {
	return &BatchService{node: n}
}

// CreateBatch opens a batch, to which tasks can then be added.
func (s *BatchService) CreateBatch(ctx context.Context, req *pb.CreateBatchRequest) (*pb.CreateBatchResponse, error) {
	cmd, err := message.NewBatch(req)
	if err != nil {
		return nil, err
	}
	cmd.Owner = new(permit.From(ctx).BatchOwner())
	permit.From(ctx).ScopeTemplates(cmd.Callbacks[:])
	creator := leasesOfCaller(ctx, s.node).usable(req.GetAddedBy())
	cmd.Follow(creator)
	cmd.CreatedBy = creator.ID
	if creator.ID == 0 {
		cmd.ClaimedBy = s.claimedCreator(req)
	}
	item, err := s.propose(ctx, 0, req.GetRequestId(), cmd)
	if err != nil {
		return nil, err
	}
	b, err := s.read(ctx, item.ID, false)
	return &pb.CreateBatchResponse{Batch: b}, err
}

// claimedCreator returns the task that a request names as the batch's creator, or 0. A handler may
// enqueue with a token that cannot run its own task.
func (s *BatchService) claimedCreator(req *pb.CreateBatchRequest) (creator task.ID) {
	id, err := task.ParseID(req.GetAddedBy().GetTaskId())
	if err != nil {
		return 0
	}
	s.node.Inspect(func(state task.View) {
		if state.FeatureLevel() >= task.LevelBatchCreator {
			creator = id
		}
	})
	return creator
}

// GetBatch returns a batch with the counts of its tasks.
func (s *BatchService) GetBatch(ctx context.Context, req *pb.GetBatchRequest) (*pb.GetBatchResponse, error) {
	id, err := message.BatchID("id", req.GetId())
	if err != nil {
		return nil, err
	}
	lag := node.Lag(s.node, req)
	b, err := s.read(ctx, id, req.GetStale())
	if err != nil {
		return nil, err
	}
	return &pb.GetBatchResponse{Batch: b, Lag: lag}, nil
}

// ListBatches returns a page of the batches that the caller may see.
func (s *BatchService) ListBatches(ctx context.Context, req *pb.ListBatchesRequest) (*pb.ListBatchesResponse, error) {
	out := &pb.ListBatchesResponse{Lag: node.Lag(s.node, req)}
	var err error
	out.NextCursor, err = page.Filtered[task.Batch]{
		Kind: page.Batches, Stale: req.GetStale(),
		Fetch: func(v *raftfsm.View, after page.Cursor, limit int) []task.Batch {
			return v.Batches(task.ID(after.A), limit)
		},
		Advance: func(at *page.Cursor, item *task.Batch) { at.A = uint64(item.ID) },
		Visible: func(v *raftfsm.View, item *task.Batch) (bool, error) {
			return permit.From(ctx).CoversBatch(v, item), nil
		},
		Add: func(item *task.Batch) bool {
			out.Batches = append(out.Batches, viewBatch(item))
			return true
		},
	}.Read(ctx, s.node, req)
	if err != nil {
		return nil, err
	}
	return out, nil
}

// CloseBatch closes a batch to new tasks.
func (s *BatchService) CloseBatch(ctx context.Context, req *pb.CloseBatchRequest) (*pb.CloseBatchResponse, error) {
	id, err := message.BatchID("id", req.GetId())
	if err != nil {
		return nil, err
	}
	if _, err := s.propose(ctx, id, req.GetRequestId(), &task.CloseBatch{ID: id}); err != nil {
		return nil, err
	}
	b, err := s.read(ctx, id, false)
	return &pb.CloseBatchResponse{Batch: b}, err
}

// CancelBatch closes a batch, and cancels its waiting and running tasks.
func (s *BatchService) CancelBatch(ctx context.Context, req *pb.CancelBatchRequest) (*pb.CancelBatchResponse, error) {
	id, err := message.BatchID("id", req.GetId())
	if err != nil {
		return nil, err
	}
	item, err := s.propose(ctx, id, req.GetRequestId(), &task.CancelBatch{ID: id})
	if err != nil {
		return nil, err
	}
	b, err := s.read(ctx, id, false)
	return &pb.CancelBatchResponse{Batch: b, Tasks: item.Other}, err
}

// propose replicates a command whose result has one item. If the recorded result does not match,
// the request ID was already used for another batch or method, and propose returns ErrMixedUp.
func (s *BatchService) propose(ctx context.Context, id task.ID, requestID string, c task.Command) (task.Item, error) {
	if err := message.CheckRequestID(requestID); err != nil {
		return task.Item{}, err
	}
	res, err := node.Propose(ctx, s.node, onceFor(requestID, kindsOf(c), c), false)
	if code, ok := errors.AsType[task.Code](err); ok {
		return task.Item{}, &fault.Batch{ID: id, Code: code}
	}
	switch {
	case err != nil:
		return task.Item{}, err
	case len(res.Items) != 1 || res.Items[0].Code != task.OK || (id != 0 && res.Items[0].ID != id):
		return task.Item{}, fault.ErrMixedUp
	}
	return res.Items[0], nil
}

func (s *BatchService) read(ctx context.Context, id task.ID, stale bool) (out *pb.Batch, err error) {
	err = s.node.Read(ctx, stale, func(v *raftfsm.View) error {
		if err := permit.From(ctx).Batch(v, id); err != nil {
			return err
		}
		b, ok := v.Batch(id)
		if !ok {
			return &fault.Batch{ID: id, Code: task.NoSuchBatch}
		}
		out = viewBatch(&b)
		return nil
	})
	return out, err
}

// viewBatch converts a batch to its API message.
func viewBatch(b *task.Batch) *pb.Batch {
	out := &pb.Batch{
		Id: b.ID.String(), Name: b.Name, State: pb.Batch_open, Total: b.Counts.Total(), Waiting: b.Counts.Waiting,
		Running: b.Counts.Running, Completed: b.Counts.Completed, Cancelled: b.Counts.Cancelled, Deleted: b.Counts.Deleted,
		DeadLetter: b.Counts.DeadLetter, CreatedAt: message.Timestamp(b.CreatedAt), ClosedAt: message.Timestamp(b.ClosedAt), EndedAt: message.Timestamp(b.EndedAt),
		CancelRequested:    b.Cancelled,
		IdleTimeoutSeconds: message.Seconds(b.Idle),
		ExpiresAt:          message.Timestamp(b.ExpiresAt),
		Expired:            b.Expired,
		ResultsDropped:     b.ResultsDropped,
		OnSuccess:          viewCallback(&b.Callbacks[task.CallbackSuccess]),
		OnDeath:            viewCallback(&b.Callbacks[task.CallbackDeath]),
		OnComplete:         viewCallback(&b.Callbacks[task.CallbackComplete]),
	}
	switch {
	case b.EndedAt != 0:
		out.State = pb.Batch_ended
		out.Outcome = new(b.Outcome.String())
	case b.ClosedAt != 0:
		out.State = pb.Batch_closed
	}
	if reason := diagnosis.BatchReason(b); reason != "" {
		out.OutcomeReason = &reason
	}
	if b.Failure.Task != 0 {
		out.FailedTaskId = new(b.Failure.Task.String())
	}
	return out
}

// viewCallback converts a callback to its API message, or returns nil if the batch has no such
// callback. A callback that is due is reported as waiting.
func viewCallback(c *task.BatchCallback) *pb.BatchCallback {
	if c.State == task.CallbackNone {
		return nil
	}
	out := &pb.BatchCallback{
		Queue: c.Task.Queue, Kind: c.Task.Kind, State: pb.BatchCallback_waiting, At: message.Timestamp(c.DoneAt),
		Refusals: c.Tries, NextAt: message.Timestamp(c.NextAt),
	}
	if c.ID != 0 {
		out.TaskId = c.ID.String()
	}
	switch {
	case c.Never:
		out.State = pb.BatchCallback_never
	case c.State == task.CallbackDone && c.Code == task.OK:
		out.State = pb.BatchCallback_enqueued
	case c.State == task.CallbackDone:
		out.State = pb.BatchCallback_refused
	case c.Code != task.OK: // includes a rejected callback that is due again
		out.State = pb.BatchCallback_retrying
	}
	if code := c.Code; code != task.OK {
		if code == task.Existing { // the task that holds the unique key is not this batch's callback
			code = task.UniqueTaken
		}
		out.Error = fault.Part(&fault.Task{ID: c.ID, Code: code})
	}
	return out
}
