package rpctest

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Some returns n tasks for a queue, each with a different payload.
func Some(n int, queue string) []*pb.NewTask {
	list := make([]*pb.NewTask, n)
	for i := range list {
		list[i] = &pb.NewTask{Queue: queue, Kind: "k", Payload: fmt.Appendf(nil, "payload %d", i)}
	}
	return list
}

// Producer opens a producer, and returns its ID.
func (m *Member) Producer() uint64 {
	m.T.Helper()
	out, err := m.Tasks.OpenProducer(m.Ctx(), &pb.OpenProducerRequest{Name: "test"})
	m.Check(err)
	return out.GetProducerId()
}

// Enqueue enqueues tasks and returns their IDs.
func (m *Member) Enqueue(tasks ...*pb.NewTask) []string {
	m.T.Helper()
	out, err := m.Tasks.Enqueue(m.Ctx(), &pb.EnqueueRequest{Tasks: tasks})
	m.Check(err)
	ids := make([]string, len(tasks))
	for i, r := range out.GetResults() {
		if r.GetError() != nil {
			m.T.Fatalf("task %d: %v", i, r.GetError())
		}
		ids[i] = r.GetTaskId()
	}
	return ids
}

// Get returns a task.
func (m *Member) Get(id string) *pb.Task {
	m.T.Helper()
	out, err := m.Tasks.GetTask(m.Ctx(), &pb.GetTaskRequest{Id: id})
	m.Check(err)
	return out.GetTask()
}

// ListAll returns the task IDs on all pages of a list.
func (m *Member) ListAll(req *pb.ListTasksRequest) (ids []string) {
	m.T.Helper()
	req = proto.Clone(req).(*pb.ListTasksRequest)
	for range 1000 {
		out, err := m.Tasks.ListTasks(m.Ctx(), req)
		m.Check(err)
		if len(out.GetTasks()) > int(req.GetLimit()) && req.GetLimit() > 0 {
			m.T.Fatalf("a page of %d tasks, at most %d were asked for", len(out.GetTasks()), req.GetLimit())
		}
		for _, t := range out.GetTasks() {
			ids = append(ids, t.GetId())
		}
		if req.Cursor = out.GetNextCursor(); req.Cursor == "" {
			return ids
		}
	}
	m.T.Fatal("the list doesn't end")
	return nil
}

// WaitFor starts a WaitTask request, waits until it blocks, and returns a channel for its response.
func (m *Member) WaitFor(req *pb.WaitTaskRequest) <-chan *pb.WaitTaskResponse {
	m.T.Helper()
	out := make(chan *pb.WaitTaskResponse, 1)
	before := m.Metric("rowlock_task_waiters")
	ctx := m.Ctx()
	go func() {
		resp, err := pb.NewWatchServiceClient(m.Conn).WaitTask(ctx, req)
		if err != nil {
			m.T.Errorf("%v: %v", req, err)
		}
		out <- resp
	}()
	m.Until("it waits", func() bool { return m.Metric("rowlock_task_waiters") > before })
	return out
}

// CancelAll cancels any number of tasks.
func (m *Member) CancelAll(ids ...string) {
	m.T.Helper()
	for chunk := range slices.Chunk(ids, 1000) {
		m.Must(m.Tasks.CancelTasks(m.Ctx(), &pb.CancelTasksRequest{Ids: chunk}))
	}
}

// Delete deletes tasks. All deletions must succeed.
func (m *Member) Delete(ids ...string) {
	m.T.Helper()
	out, err := m.Tasks.DeleteTasks(m.Ctx(), &pb.DeleteTasksRequest{Ids: ids})
	m.Check(err)
	for _, r := range out.GetResults() {
		if r.GetError() != nil {
			m.T.Fatal(r)
		}
	}
}

// DeadLetter creates one dead letter in the queue for each error message.
func (m *Member) DeadLetter(queue string, session uint64, errors ...string) []string {
	m.T.Helper()
	ids := m.Enqueue(Some(len(errors), queue)...)
	texts := map[string]string{}
	for i, id := range ids {
		texts[id] = errors[i]
	}
	for left := len(errors); left > 0; {
		for _, l := range m.Lease(&pb.LeaseRequest{SessionId: session, MaxTasks: 100}) {
			left--
			req := &pb.FailRequest{TaskId: l.GetId(), Token: l.GetToken(), Failure: &pb.Failure{Message: texts[l.GetId()], Permanent: true}}
			m.Must(m.Workers.Fail(m.Ctx(), req))
		}
	}
	return ids
}

// Operations returns a client of the operation service.
func (m *Member) Operations() pb.OperationServiceClient { return pb.NewOperationServiceClient(m.Conn) }

// SetQueue changes a queue's settings.
func (m *Member) SetQueue(name string, s *pb.QueueSettings) *pb.Queue {
	m.T.Helper()
	out, err := m.Queues.SetQueue(m.Ctx(), &pb.SetQueueRequest{Name: name, Settings: s})
	m.Check(err)
	return out.GetQueue()
}

// HasVerdict checks that the API and the metrics have the same verdict and code for a queue.
func (m *Member) HasVerdict(queue, want string) *pb.QueueHealth {
	m.T.Helper()
	out, err := m.Queues.GetQueue(m.Ctx(), &pb.GetQueueRequest{Name: queue})
	m.Must(out, err)
	h := out.GetQueue().GetHealth()
	metric := Series(m.T, m.Registry)[fmt.Sprintf("rowlock_queue_verdict %s %s %s", h.GetCode(), queue, h.GetVerdict())]
	if got := strings.TrimSpace(h.GetVerdict() + " " + h.GetCode()); got != want || metric != 1 {
		m.T.Errorf("queue %s: got %q and the metric %v, want %q and 1", queue, got, metric, want)
	}
	return h
}

// FirstReason returns the first reason in the explanation of a task.
func (m *Member) FirstReason(id string) *pb.Reason {
	m.T.Helper()
	out, err := m.Tasks.ExplainTask(m.Ctx(), &pb.ExplainTaskRequest{Id: id})
	m.Check(err)
	return out.GetReasons()[0]
}

// AwaitOperation waits until an operation has ended, and returns it.
func (m *Member) AwaitOperation(id string) (op *pb.Operation) {
	m.T.Helper()
	m.Until("the operation ends", func() bool {
		out, err := m.Operations().GetOperation(m.Ctx(), &pb.GetOperationRequest{Id: id})
		m.Check(err)
		op = out.GetOperation()
		return op.GetEndedAt() != nil
	})
	return op
}

// CorrectPayload sets the payload of tasks to "new" and retries them.
func (m *Member) CorrectPayload(requestID string, ids ...string) []*pb.TaskResult {
	m.T.Helper()
	req := &pb.CorrectTasksRequest{RequestId: requestID}
	for _, id := range ids {
		req.Corrections = append(req.Corrections, &pb.Correction{Id: id, Payload: []byte("new")})
	}
	out, err := m.Tasks.CorrectTasks(m.Ctx(), req)
	m.Check(err)
	return out.GetResults()
}

// Enqueued returns the number of tasks that have been enqueued to a queue.
func (m *Member) Enqueued(queue string) uint64 {
	m.T.Helper()
	out, err := m.Queues.GetQueue(m.Ctx(), &pb.GetQueueRequest{Name: queue})
	m.Check(err)
	return out.GetQueue().GetEnqueuedTotal()
}

// Import imports tasks, and returns the result for each.
func (m *Member) Import(req *pb.ImportTasksRequest) []*pb.ImportResult {
	m.T.Helper()
	out, err := m.Tasks.ImportTasks(m.Ctx(), req)
	m.Check(err)
	return out.GetResults()
}
