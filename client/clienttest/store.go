package clienttest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/internal/base/taskoption"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// store holds the state of a Memory.
type store struct {
	mu        sync.Mutex // guards what follows
	tasks     []*storedTask
	next      int
	batches   map[string]*rowlockv1.Batch
	responses map[string]proto.Message // keyed by request ID, or by producer and sequence number
}

// storedTask holds a task's enqueue request and its current state.
type storedTask struct {
	request    *rowlockv1.NewTask
	task       *rowlockv1.Task
	messageIDs []string
}

func newStore() *store {
	s := &store{}
	s.reset()
	return s
}

func (s *store) reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tasks, s.batches, s.responses = nil, map[string]*rowlockv1.Batch{}, map[string]proto.Message{}
}

func (s *store) ids() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	ids := make([]string, len(s.tasks))
	for i, k := range s.tasks {
		ids[i] = k.task.GetId()
	}
	return ids
}

// request returns the request with which a task was enqueued, or nil.
func (s *store) request(id string) *rowlockv1.NewTask {
	s.mu.Lock()
	defer s.mu.Unlock()
	if k := s.find(id); k != nil {
		return k.request
	}
	return nil
}

// find returns the task with the given ID, or nil. The caller must hold mu for this and the following methods of store.
func (s *store) find(id string) *storedTask {
	i := slices.IndexFunc(s.tasks, func(k *storedTask) bool { return k.task.GetId() == id })
	if i < 0 {
		return nil
	}
	return s.tasks[i]
}

// id returns a new ID in the format of a task ID.
func (s *store) id() string {
	s.next++
	return fmt.Sprintf("%013d", s.next)
}

// holder returns the live task that holds t's unique key, or nil.
func (s *store) holder(t *rowlockv1.NewTask) *storedTask {
	if t.GetUniqueKey() == "" {
		return nil
	}
	for _, k := range s.tasks {
		if k.request.GetUniqueKey() == t.GetUniqueKey() && k.request.GetQueue() == t.GetQueue() && k.task.GetState() != rowlockv1.Task_cancelled {
			return k
		}
	}
	return nil
}

// enqueue adds a task, applying its unique mode if the key is taken.
func (s *store) enqueue(t *rowlockv1.NewTask) *rowlockv1.EnqueueResult {
	if t.GetPriority() > 9 {
		return refuse(codes.InvalidArgument, "invalid", fmt.Sprintf("priority must be 0 to 9, not %d", t.GetPriority()))
	}
	if b := s.batches[t.GetBatchId()]; t.GetBatchId() != "" {
		if b == nil {
			return refuse(codes.NotFound, "no_such_batch", "no batch "+t.GetBatchId())
		}
		if b.GetState() != rowlockv1.Batch_open {
			return refuse(codes.FailedPrecondition, "batch_closed", "batch "+t.GetBatchId()+" is closed")
		}
	}
	if there := s.holder(t); there != nil {
		id := there.task.GetId()
		switch t.GetUniqueMode() {
		case rowlockv1.UniqueMode_return:
			return &rowlockv1.EnqueueResult{TaskId: id, Existing: true}
		case rowlockv1.UniqueMode_debounce:
			there.task.Payload, there.request.Payload = t.GetPayload(), t.GetPayload()
			return &rowlockv1.EnqueueResult{TaskId: id, Existing: true}
		case rowlockv1.UniqueMode_replace:
			there.task.State, there.task.Reason = rowlockv1.Task_cancelled, "replaced"
		default:
			r := refuse(codes.AlreadyExists, "unique_taken", "the unique key is taken by task "+id)
			r.TaskId = id
			return r
		}
	}
	return &rowlockv1.EnqueueResult{TaskId: s.create(t).GetId()}
}

func refuse(code codes.Code, reason, message string) *rowlockv1.EnqueueResult {
	return &rowlockv1.EnqueueResult{Error: &rowlockv1.Status{Code: int32(code), Reason: reason, Message: message}}
}

var copyOptions = taskoption.Copier[rowlockv1.Task, rowlockv1.NewTask]()

// create stores a new task.
func (s *store) create(t *rowlockv1.NewTask) *rowlockv1.Task {
	now := timestamppb.Now()
	out := &rowlockv1.Task{
		Id: s.id(), State: rowlockv1.Task_pending, Priority: 5, Payload: t.GetPayload(),
		PayloadBytes: uint32(len(t.GetPayload())),
		EnqueuedAt:   now,
		DependsOn:    t.GetDependsOn(),
		Dependencies: t.GetDependencies(), OnParentFailure: t.GetOnParentFailure(),
		Ref: t.GetRef(), BatchId: t.GetBatchId(),
	}
	copyOptions(out, t)
	out.MaxAttempts = cmp.Or(t.GetMaxAttempts(), 25)
	if t.Priority != nil {
		out.Priority = t.GetPriority()
	}
	if t.GetTtlSeconds() > 0 {
		out.ExpiresAt = later(now, t.GetTtlSeconds())
	}
	switch {
	case len(t.GetDependsOn())+len(t.GetDependencies()) > 0:
		out.State = rowlockv1.Task_blocked
	case t.GetRunAt() != nil && t.GetRunAt().AsTime().After(now.AsTime()):
		out.State, out.RunAt = rowlockv1.Task_scheduled, t.GetRunAt()
	case t.GetDelaySeconds() > 0:
		out.State, out.RunAt = rowlockv1.Task_scheduled, later(now, t.GetDelaySeconds())
	}
	if b := s.batches[t.GetBatchId()]; b != nil {
		b.Total++
		b.Waiting++
	}
	s.tasks = append(s.tasks, &storedTask{request: t, task: out})
	return out
}

func later(than *timestamppb.Timestamp, seconds float64) *timestamppb.Timestamp {
	return timestamppb.New(than.AsTime().Add(duration(seconds)))
}

// once calls answer, or returns the stored response if a request with the same name has already succeeded.
func once[A proto.Message](s *store, name string, answer func() (A, error)) (A, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if there, ok := s.responses[name].(A); ok && name != "" {
		return there, nil
	}
	made, err := answer()
	if err == nil && name != "" {
		s.responses[name] = made
	}
	return made, err
}

// taskService implements enqueueing, reading and cancelling tasks.
type taskService struct {
	rowlockv1.UnimplementedTaskServiceServer
	store *store
}

func (t taskService) OpenProducer(context.Context, *rowlockv1.OpenProducerRequest) (*rowlockv1.OpenProducerResponse, error) {
	t.store.mu.Lock()
	defer t.store.mu.Unlock()
	t.store.next++
	return &rowlockv1.OpenProducerResponse{ProducerId: uint64(t.store.next), IdleTtlSeconds: 3600}, nil
}

func (t taskService) Enqueue(_ context.Context, req *rowlockv1.EnqueueRequest) (*rowlockv1.EnqueueResponse, error) {
	name := req.GetRequestId()
	if name == "" && req.GetProducerId() != 0 {
		name = fmt.Sprintf("%d/%d", req.GetProducerId(), req.GetSequence())
	}
	return once(t.store, name, func() (*rowlockv1.EnqueueResponse, error) {
		out := &rowlockv1.EnqueueResponse{}
		for _, n := range req.GetTasks() {
			out.Results = append(out.Results, t.store.enqueue(n))
		}
		return out, nil
	})
}

func (t taskService) GetTask(_ context.Context, req *rowlockv1.GetTaskRequest) (*rowlockv1.GetTaskResponse, error) {
	t.store.mu.Lock()
	defer t.store.mu.Unlock()
	k := t.store.find(req.GetId())
	if k == nil {
		return nil, notFound("task", req.GetId())
	}
	return &rowlockv1.GetTaskResponse{Task: proto.CloneOf(k.task)}, nil
}

func notFound(what, id string) error {
	return withReason(codes.NotFound, "not_found", "no "+what+" "+id)
}

func withReason(code codes.Code, reason, message string) error {
	s, err := status.New(code, message).WithDetails(&errdetails.ErrorInfo{Domain: "rowlock", Reason: reason})
	if err != nil {
		return err
	}
	return s.Err()
}

func (t taskService) CancelTasks(_ context.Context, req *rowlockv1.CancelTasksRequest) (*rowlockv1.CancelTasksResponse, error) {
	t.store.mu.Lock()
	defer t.store.mu.Unlock()
	out := &rowlockv1.CancelTasksResponse{}
	for _, id := range req.GetIds() {
		r := &rowlockv1.TaskResult{Id: id}
		if k := t.store.find(id); k != nil {
			k.task.State, k.task.Reason = rowlockv1.Task_cancelled, "cancelled"
		} else {
			r.Error = &rowlockv1.Status{Code: int32(codes.NotFound), Reason: "not_found", Message: "no task " + id}
		}
		out.Results = append(out.Results, r)
	}
	return out, nil
}

type workflowService struct {
	rowlockv1.UnimplementedWorkflowServiceServer
	store *store
}

func (w workflowService) EnqueueGraph(_ context.Context, req *rowlockv1.EnqueueGraphRequest) (*rowlockv1.EnqueueGraphResponse, error) {
	return once(w.store, req.GetRequestId(), func() (*rowlockv1.EnqueueGraphResponse, error) {
		out := &rowlockv1.EnqueueGraphResponse{TaskIds: map[string]string{}}
		for _, n := range req.GetTasks() {
			t := w.store.create(n)
			if out.GetWorkflowId() == "" {
				out.WorkflowId = t.GetId()
			}
			t.WorkflowId = out.GetWorkflowId()
			out.TaskIds[n.GetRef()] = t.GetId()
		}
		return out, nil
	})
}

type batchService struct {
	rowlockv1.UnimplementedBatchServiceServer
	store *store
}

func (b batchService) CreateBatch(_ context.Context, req *rowlockv1.CreateBatchRequest) (*rowlockv1.CreateBatchResponse, error) {
	return once(b.store, req.GetRequestId(), func() (*rowlockv1.CreateBatchResponse, error) {
		batch := &rowlockv1.Batch{Id: b.store.id(), Name: req.GetName(), State: rowlockv1.Batch_open, CreatedAt: timestamppb.Now()}
		for _, c := range []struct {
			from *rowlockv1.NewTask
			to   **rowlockv1.BatchCallback
		}{{req.GetOnSuccess(), &batch.OnSuccess}, {req.GetOnDeath(), &batch.OnDeath}, {req.GetOnComplete(), &batch.OnComplete}} {
			if c.from != nil {
				*c.to = &rowlockv1.BatchCallback{Queue: c.from.GetQueue(), Kind: c.from.GetKind(), State: rowlockv1.BatchCallback_waiting}
			}
		}
		b.store.batches[batch.GetId()] = batch
		return &rowlockv1.CreateBatchResponse{Batch: proto.CloneOf(batch)}, nil
	})
}

func (b batchService) GetBatch(_ context.Context, req *rowlockv1.GetBatchRequest) (*rowlockv1.GetBatchResponse, error) {
	b.store.mu.Lock()
	defer b.store.mu.Unlock()
	batch := b.store.batches[req.GetId()]
	if batch == nil {
		return nil, notFound("batch", req.GetId())
	}
	return &rowlockv1.GetBatchResponse{Batch: proto.CloneOf(batch)}, nil
}

func (b batchService) CloseBatch(_ context.Context, req *rowlockv1.CloseBatchRequest) (*rowlockv1.CloseBatchResponse, error) {
	b.store.mu.Lock()
	defer b.store.mu.Unlock()
	batch := b.store.batches[req.GetId()]
	if batch == nil {
		return nil, notFound("batch", req.GetId())
	}
	batch.State, batch.ClosedAt = rowlockv1.Batch_closed, timestamppb.Now()
	return &rowlockv1.CloseBatchResponse{Batch: proto.CloneOf(batch)}, nil
}
