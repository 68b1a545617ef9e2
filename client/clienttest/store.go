package clienttest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// store holds the state of a Memory.
type store struct {
	mu        sync.Mutex // guards what follows
	tasks     []*storedTask
	next      int
	keys      map[[2]string]*storedTask // the last task that took each unique key of each queue
	batches   map[string]*rowlockv1.Batch
	responses map[string]proto.Message // keyed by request ID, or by producer and sequence number
	kinds     map[string][]string      // of the tasks of each such request, sorted

	// A task's names are its ID and, in a workflow, the result of memberName.
	byName     map[string]*storedTask
	dependents map[string][]*storedTask // by the name of the parent
	members    map[string][]*storedTask // by batch
	timers     []timer                  // in ascending order of time
}

// timer is a time at which a task may become due or expire.
type timer struct {
	at   time.Time
	task *storedTask
}

// storedTask holds a task's enqueue request and its current state.
type storedTask struct {
	request    *rowlockv1.NewTask
	task       *rowlockv1.Task
	messageIDs []string
	runAt      time.Time
	batches    []string // its own, and those in which a unique key returned it in place of a new member

	windowEnd time.Time // of its unique key
}

func newStore() *store {
	s := &store{}
	s.reset()
	return s
}

func (s *store) reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tasks = nil
	s.batches = map[string]*rowlockv1.Batch{}
	s.responses = map[string]proto.Message{}
	s.kinds = map[string][]string{}
	s.keys = map[[2]string]*storedTask{}
	s.byName = map[string]*storedTask{}
	s.dependents = map[string][]*storedTask{}
	s.members = map[string][]*storedTask{}
	s.timers = nil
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

// find returns the task with the given ID, or nil. The caller must hold mu for this and the
// following methods of store.
func (s *store) find(id string) *storedTask {
	if k := s.byName[id]; k != nil && k.task.GetId() == id {
		return k
	}
	return nil
}

// id returns a new ID in the format of a task ID.
func (s *store) id() string {
	s.next++
	return fmt.Sprintf("%013d", s.next)
}

func refuse(code codes.Code, reason, message string) *rowlockv1.EnqueueResult {
	return &rowlockv1.EnqueueResult{Error: &rowlockv1.Status{Code: int32(code), Reason: reason, Message: message}}
}

func errorOf(r *rowlockv1.EnqueueResult) error {
	return withReason(codes.Code(r.GetError().GetCode()), r.GetError().GetReason(), r.GetError().GetMessage(), r.GetTaskId())
}

// lock locks mu and brings the tasks up to date.
func (s *store) lock() {
	s.mu.Lock()
	s.refresh()
}

// once calls answer, or returns the stored response if a request with the same name has already
// succeeded. That request must have had tasks of the same kinds.
func once[A proto.Message](s *store, name string, tasks []*rowlockv1.NewTask, answer func() (A, error)) (none A, _ error) {
	s.lock()
	defer s.mu.Unlock()
	var kinds []string
	for _, t := range tasks {
		if t != nil {
			kinds = append(kinds, t.GetKind())
		}
	}
	slices.Sort(kinds)
	if first := s.kinds[name]; first != nil && kinds != nil && !slices.Equal(first, kinds) {
		return none, fault.Status(fault.ErrMixedUp).Err()
	}
	if there, ok := s.responses[name].(A); ok && name != "" {
		return there, nil
	}
	made, err := answer()
	if err == nil && name != "" {
		s.responses[name] = made
		s.kinds[name] = kinds
	}
	return made, err
}

// taskService implements enqueueing, reading and cancelling tasks.
type taskService struct {
	rowlockv1.UnimplementedTaskServiceServer
	store *store
}

func (t taskService) OpenProducer(context.Context, *rowlockv1.OpenProducerRequest) (*rowlockv1.OpenProducerResponse, error) {
	t.store.lock()
	defer t.store.mu.Unlock()
	t.store.next++
	return &rowlockv1.OpenProducerResponse{ProducerId: uint64(t.store.next), IdleTtlSeconds: 3600}, nil
}

func (t taskService) Enqueue(_ context.Context, req *rowlockv1.EnqueueRequest) (*rowlockv1.EnqueueResponse, error) {
	name := req.GetRequestId()
	if name == "" && req.GetProducerId() != 0 {
		name = fmt.Sprintf("%d/%d", req.GetProducerId(), req.GetSequence())
	}
	return once(t.store, name, req.GetTasks(), func() (*rowlockv1.EnqueueResponse, error) {
		out := &rowlockv1.EnqueueResponse{}
		for _, n := range req.GetTasks() {
			out.Results = append(out.Results, t.store.enqueue(n))
		}
		return out, nil
	})
}

func (t taskService) GetTask(_ context.Context, req *rowlockv1.GetTaskRequest) (*rowlockv1.GetTaskResponse, error) {
	t.store.lock()
	defer t.store.mu.Unlock()
	k, err := t.store.named(req.GetId(), req)
	if err != nil {
		return nil, err
	}
	task := proto.CloneOf(k.task)
	if req.GetOmitPayload() {
		task.Payload = nil
	}
	return &rowlockv1.GetTaskResponse{Task: task}, nil
}

// named returns the task that a request names by its ID or its unique key. The caller holds mu.
func (s *store) named(id string, req message.KeyedRequest) (*storedTask, error) {
	if !message.NamesKey(req) {
		if k := s.find(id); k != nil {
			return k, nil
		}
		return nil, notFound("task", id)
	}
	ref, err := message.ParseTaskRef("id", id, req)
	if err != nil {
		return nil, fault.Status(err).Err()
	}
	if k := s.holder(&rowlockv1.NewTask{Queue: ref.Queue, UniqueKey: ref.UniqueKey}); k != nil {
		return k, nil
	}
	return nil, fault.Status(message.NoHolder(ref.Queue, ref.UniqueKey)).Err()
}

func notFound(what, id string) error {
	return withReason(codes.NotFound, "not_found", "no "+what+" "+id, "")
}

// withReason returns an error of the API. holder is the task that has a unique key, or "".
func withReason(code codes.Code, reason, message, holder string) error {
	info := &errdetails.ErrorInfo{Domain: "rowlock", Reason: reason}
	if holder != "" {
		info.Metadata = map[string]string{"task_id": holder}
	}
	s, err := status.New(code, message).WithDetails(info)
	if err != nil {
		return err
	}
	return s.Err()
}

func (t taskService) CancelTasks(_ context.Context, req *rowlockv1.CancelTasksRequest) (*rowlockv1.CancelTasksResponse, error) {
	return once(t.store, req.GetRequestId(), nil, func() (*rowlockv1.CancelTasksResponse, error) {
		if message.NamesKey(req) {
			k, err := t.store.named(strings.Join(req.GetIds(), ","), req)
			if err != nil {
				return nil, err
			}
			if k.task.GetState() != rowlockv1.Task_cancelled {
				t.store.end(k, rowlockv1.Task_cancelled, "cancelled")
			}
			return &rowlockv1.CancelTasksResponse{Results: []*rowlockv1.TaskResult{{Id: k.task.GetId()}}}, nil
		}
		out := &rowlockv1.CancelTasksResponse{}
		for _, id := range req.GetIds() {
			r := &rowlockv1.TaskResult{Id: id}
			switch k := t.store.find(id); {
			case k == nil:
				r.Error = refuse(codes.NotFound, "not_found", "no task "+id).GetError()
			case k.task.GetState() == rowlockv1.Task_cancelled:
				r.Error = refuse(codes.FailedPrecondition, "wrong_state", "task "+id+" is cancelled").GetError()
			default:
				t.store.end(k, rowlockv1.Task_cancelled, "cancelled")
			}
			out.Results = append(out.Results, r)
		}
		return out, nil
	})
}

type workflowService struct {
	rowlockv1.UnimplementedWorkflowServiceServer
	store *store
}

func (w workflowService) EnqueueGraph(_ context.Context, req *rowlockv1.EnqueueGraphRequest) (*rowlockv1.EnqueueGraphResponse, error) {
	return once(w.store, req.GetRequestId(), req.GetTasks(), func() (*rowlockv1.EnqueueGraphResponse, error) {
		if err := w.store.admitGraph(req.GetTasks()); err != nil {
			return nil, err
		}
		out := &rowlockv1.EnqueueGraphResponse{TaskIds: map[string]string{}}
		for _, n := range req.GetTasks() {
			t := w.store.create(n, out.GetWorkflowId())
			if out.GetWorkflowId() == "" {
				out.WorkflowId = t.GetId()
				t.WorkflowId = t.GetId()
				w.store.link(w.store.find(t.GetId())) // it now has a name in the workflow
			}
			out.TaskIds[n.GetRef()] = t.GetId()
		}
		return out, nil
	})
}

// admitGraph returns an error unless all tasks can be created. The caller holds mu.
func (s *store) admitGraph(tasks []*rowlockv1.NewTask) error {
	for _, t := range tasks {
		switch holder, refusal := s.admit(t); {
		case refusal != nil:
			return errorOf(refusal)
		case holder != nil:
			return errorOf(holder.taken())
		}
	}
	return nil
}

type batchService struct {
	rowlockv1.UnimplementedBatchServiceServer
	store *store
}

func (b batchService) CreateBatch(_ context.Context, req *rowlockv1.CreateBatchRequest) (*rowlockv1.CreateBatchResponse, error) {
	callbacks := []*rowlockv1.NewTask{req.GetOnSuccess(), req.GetOnDeath(), req.GetOnComplete()}
	return once(b.store, req.GetRequestId(), callbacks, func() (*rowlockv1.CreateBatchResponse, error) {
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
	b.store.lock()
	defer b.store.mu.Unlock()
	batch := b.store.batches[req.GetId()]
	if batch == nil {
		return nil, notFound("batch", req.GetId())
	}
	return &rowlockv1.GetBatchResponse{Batch: b.store.counted(batch)}, nil
}

func (b batchService) CloseBatch(_ context.Context, req *rowlockv1.CloseBatchRequest) (*rowlockv1.CloseBatchResponse, error) {
	b.store.lock()
	defer b.store.mu.Unlock()
	batch := b.store.batches[req.GetId()]
	if batch == nil {
		return nil, notFound("batch", req.GetId())
	}
	batch.State = rowlockv1.Batch_closed
	batch.ClosedAt = timestamppb.Now()
	return &rowlockv1.CloseBatchResponse{Batch: b.store.counted(batch)}, nil
}
