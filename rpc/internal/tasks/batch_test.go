package tasks_test

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

const missingID = "0ZZZZZZZZZZZZ"

func createBatch(m *rpctest.Member, req *pb.CreateBatchRequest) *pb.Batch {
	m.T.Helper()
	out, err := m.Batches.CreateBatch(m.Ctx(), req)
	m.Check(err)
	return out.GetBatch()
}

func batch(m *rpctest.Member, id string) *pb.Batch {
	m.T.Helper()
	out, err := m.Batches.GetBatch(m.Ctx(), &pb.GetBatchRequest{Id: id})
	m.Check(err)
	return out.GetBatch()
}

// TestBatchLifecycle follows a batch through the API, and checks its counts, its callbacks, and the batch fields of its tasks and leases.
func TestBatchLifecycle(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		b := createBatch(m, &pb.CreateBatchRequest{
			Name:      "nightly",
			OnSuccess: &pb.NewTask{Queue: "ops", Kind: "report", Payload: []byte("well done")}, OnDeath: &pb.NewTask{Queue: "ops", Kind: "alert"},
		})
		if b.GetState() != pb.Batch_open || b.GetName() != "nightly" || b.GetOnSuccess().GetState() != pb.BatchCallback_waiting || b.GetOnComplete() != nil {
			t.Errorf("a new batch: %v", b)
		}
		ids := m.Enqueue(&pb.NewTask{Queue: "q", BatchId: b.GetId()}, &pb.NewTask{Queue: "q", BatchId: b.GetId()}, &pb.NewTask{Queue: "q"})
		if got := m.Get(ids[0]).GetBatchId(); got != b.GetId() {
			t.Errorf("the task's batch is %q", got)
		}
		if got := m.ListAll(&pb.ListTasksRequest{BatchId: b.GetId(), Limit: 1}); fmt.Sprint(got) != fmt.Sprint(ids[:2]) {
			t.Errorf("the batch's tasks: %v", got)
		}
		s := m.Session("q", "ops")
		for _, l := range m.Lease(&pb.LeaseRequest{SessionId: s, MaxTasks: 3}) {
			if (l.GetId() != ids[2]) != (l.GetRelated().GetBatchId() == b.GetId()) {
				t.Errorf("leased: %v", l)
			}
			if l.GetId() == ids[0] {
				if got := batch(m, b.GetId()); got.GetRunning() == 0 || got.GetTotal() != 2 {
					t.Errorf("while it runs: %v", got)
				}
			}
			m.Must(m.Workers.Complete(m.Ctx(), &pb.CompleteRequest{TaskId: l.GetId(), Token: l.GetToken()}))
		}
		for range 2 { // closing is idempotent
			out, err := m.Batches.CloseBatch(m.Ctx(), &pb.CloseBatchRequest{Id: b.GetId()})
			m.Check(err)
			b = out.GetBatch()
		}
		if b.GetState() != pb.Batch_ended || b.GetCompleted() != 2 || b.GetEndedAt() == nil || b.GetOnSuccess().GetState() != pb.BatchCallback_enqueued ||
			b.GetOnDeath().GetState() != pb.BatchCallback_never {
			t.Errorf("in the end: %v", b)
		}
		call := m.Get(b.GetOnSuccess().GetTaskId())
		if call.GetCallbackOf() != b.GetId() || call.GetCallback() != "on_success" || string(call.GetPayload()) != "well done" || call.GetBatchId() != "" {
			t.Errorf("the callback: %v", call)
		}
		if l := m.Lease(&pb.LeaseRequest{SessionId: s, MaxTasks: 3}); len(l) != 1 || l[0].GetRelated().GetCallbackOf() != b.GetId() || l[0].GetRelated().GetCallback() != "on_success" {
			t.Errorf("the callback as its worker sees it: %v", l)
		}
		if got := m.ListAll(&pb.ListTasksRequest{BatchId: b.GetId(), States: []pb.Task_State{pb.Task_completed}}); fmt.Sprint(got) != fmt.Sprint(ids[:2]) {
			t.Errorf("the batch's finished tasks: %v", got)
		}
	})
}

// TestCancelBatch checks that cancelling a batch cancels its tasks and suppresses on_success, and that a rejected callback reports the
// reason.
func TestCancelBatch(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.Must(m.Queues.DrainQueue(m.Ctx(), &pb.DrainQueueRequest{Name: "shut"}))
		b := createBatch(m, &pb.CreateBatchRequest{OnSuccess: &pb.NewTask{Queue: "ops"}, OnComplete: &pb.NewTask{Queue: "shut"}})
		tasks := rpctest.Some(50, "q")
		for _, n := range tasks {
			n.BatchId = b.GetId()
		}
		m.Enqueue(tasks...)
		req := &pb.CancelBatchRequest{Id: b.GetId(), RequestId: "stop it"}
		for range 2 { // the retry gets the recorded response
			out, err := m.Batches.CancelBatch(m.Ctx(), req)
			if err != nil || out.GetTasks() != 50 || !out.GetBatch().GetCancelRequested() {
				t.Errorf("got %v, error %v", out, err)
			}
		}
		m.Until("all are cancelled", func() bool { return batch(m, b.GetId()).GetState() == pb.Batch_ended })
		b = batch(m, b.GetId())
		if b.GetCancelled() != 50 || b.GetOnSuccess().GetState() != pb.BatchCallback_never {
			t.Errorf("got %v", b)
		}
		if c := b.GetOnComplete(); c.GetState() != pb.BatchCallback_retrying || c.GetError().GetReason() != "draining" || c.GetTaskId() != "" {
			t.Errorf("a callback for a queue that is drained: %v", c)
		}
	})
}

func TestListBatches(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		var want, got []string
		for n := range 5 {
			want = append(want, createBatch(m, &pb.CreateBatchRequest{RequestId: fmt.Sprint(n)}).GetId())
		}
		if again := createBatch(m, &pb.CreateBatchRequest{RequestId: "4"}); again.GetId() != want[4] {
			t.Errorf("the same call again made %v", again)
		}
		for req := (&pb.ListBatchesRequest{Limit: 2}); ; {
			out, err := m.Batches.ListBatches(m.Ctx(), req)
			m.Check(err)
			for _, b := range out.GetBatches() {
				got = append(got, b.GetId())
			}
			if req.Cursor = out.GetNextCursor(); req.Cursor == "" {
				break
			}
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%v, want %v", got, want)
		}
	})
}

func TestInvalidBatchRequestsAreRejected(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		ops := func() *pb.NewTask { return &pb.NewTask{Queue: "ops"} }
		full := func() *pb.NewTask {
			labels := map[string]string{}
			for i := range message.MaxLabels {
				labels[fmt.Sprint(i)] = strings.Repeat("x", message.MaxLabelValue)
			}
			return &pb.NewTask{Queue: "ops", Payload: make([]byte, message.MaxCallbackPayload), Labels: labels}
		}
		inBatch, depends, large := ops(), ops(), ops()
		inBatch.BatchId, depends.DependsOn, large.Payload = missingID, []string{missingID}, make([]byte, message.MaxCallbackPayload+1)
		for want, req := range map[string]*pb.CreateBatchRequest{
			"on_success.queue is required: the queue's name":   {OnSuccess: &pb.NewTask{Kind: "x"}},
			"on_death.queue \"-\" is not a valid queue name":   {OnDeath: &pb.NewTask{Queue: "-"}},
			"on_complete.batch_id is not allowed: a callback":  {OnComplete: inBatch},
			"on_success.depends_on is not allowed: a callback": {OnSuccess: depends},
			"on_success.payload has 16385 bytes, but may have": {OnSuccess: large},
			"on_success, on_death and on_complete take":        {OnSuccess: full(), OnDeath: full(), OnComplete: full()},
			"name has 129 bytes":                               {Name: strings.Repeat("x", 129)},
			"request_id has 65 bytes":                          {RequestId: strings.Repeat("x", 65)},
			"idle_timeout_seconds must be 1 to 31622400 (366":  {IdleTimeoutSeconds: 0.5},
			"seconds must be 1 to 31622400 (366 days), or":     {IdleTimeoutSeconds: 366*24*3600 + 1},
			"idle_timeout_seconds must not be negative":        {IdleTimeoutSeconds: -1},
		} {
			_, err := m.Batches.CreateBatch(m.Ctx(), req)
			if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), want) {
				t.Errorf("refused with %v, want %q", err, want)
			}
		}
		if out, err := m.Batches.ListBatches(m.Ctx(), &pb.ListBatchesRequest{}); err != nil || len(out.GetBatches()) != 0 {
			t.Errorf("a refused call made %v, %v", out, err)
		}
		for _, callback := range []*pb.NewTask{
			{Queue: "q", Dependencies: []*pb.Dependency{{TaskId: missingID}}}, {Queue: "q", OnParentFailure: pb.ParentFailure_cancel},
		} {
			if _, err := m.Batches.CreateBatch(m.Ctx(), &pb.CreateBatchRequest{OnDeath: callback}); status.Code(err) != codes.InvalidArgument {
				t.Errorf("a callback that waits for other tasks: %v, want InvalidArgument", err)
			}
		}
		closed := createBatch(m, &pb.CreateBatchRequest{}).GetId()
		m.Must(m.Batches.CloseBatch(m.Ctx(), &pb.CloseBatchRequest{Id: closed, RequestId: "used"}))
		out, err := m.Tasks.Enqueue(m.Ctx(), &pb.EnqueueRequest{Tasks: []*pb.NewTask{
			{Queue: "q", BatchId: closed}, {Queue: "q", BatchId: missingID}, {Queue: "q"},
		}})
		m.Check(err)
		for i, want := range []string{"batch_closed", "no_such_batch", ""} {
			if got := out.GetResults()[i].GetError(); got.GetReason() != want || want != "" && !strings.HasPrefix(got.GetMessage(), "batch_id: ") {
				t.Errorf("task %d is refused with %v, want %s", i, got, want)
			}
		}
		if _, err := m.Tasks.Enqueue(m.Ctx(), &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: "q", BatchId: "x"}}}); status.Code(err) != codes.InvalidArgument {
			t.Errorf("an ID that is none: %v, want InvalidArgument", err)
		}
		other := createBatch(m, &pb.CreateBatchRequest{}).GetId()
		for what, c := range map[string]struct {
			call func() error
			code codes.Code
		}{
			"get unknown":    {func() error { _, err := m.Batches.GetBatch(m.Ctx(), &pb.GetBatchRequest{Id: missingID}); return err }, codes.NotFound},
			"get without ID": {func() error { _, err := m.Batches.GetBatch(m.Ctx(), &pb.GetBatchRequest{}); return err }, codes.InvalidArgument},
			"close unknown": {func() error {
				_, err := m.Batches.CloseBatch(m.Ctx(), &pb.CloseBatchRequest{Id: missingID})
				return err
			}, codes.NotFound},
			"cancel unknown": {func() error {
				_, err := m.Batches.CancelBatch(m.Ctx(), &pb.CancelBatchRequest{Id: missingID})
				return err
			}, codes.NotFound},
			"used request ID": {func() error {
				_, err := m.Batches.CloseBatch(m.Ctx(), &pb.CloseBatchRequest{Id: other, RequestId: "used"})
				return err
			}, codes.AlreadyExists},
			"list limit": {func() error {
				_, err := m.Batches.ListBatches(m.Ctx(), &pb.ListBatchesRequest{Limit: 1001})
				return err
			}, codes.InvalidArgument},
			"list cursor": {func() error {
				_, err := m.Batches.ListBatches(m.Ctx(), &pb.ListBatchesRequest{Cursor: "x"})
				return err
			}, codes.InvalidArgument},
		} {
			if err := c.call(); status.Code(err) != c.code {
				t.Errorf("%s: %v", what, err)
			}
		}
	})
}

// TestRejectedCallbackIsRetried checks that a callback whose queue is full, or whose unique key is taken, reports the reason and is
// enqueued once it can be.
func TestRejectedCallbackIsRetried(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.SetQueue("ops", &pb.QueueSettings{MaxTasks: 1})
		in := m.Enqueue(&pb.NewTask{Queue: "ops", UniqueKey: "report"})[0]
		b := createBatch(m, &pb.CreateBatchRequest{
			OnSuccess: &pb.NewTask{Queue: "ops", UniqueKey: "report"}, OnComplete: &pb.NewTask{Queue: "ops"},
		})
		out, err := m.Batches.CloseBatch(m.Ctx(), &pb.CloseBatchRequest{Id: b.GetId()})
		m.Check(err)
		taken, full := out.GetBatch().GetOnSuccess(), out.GetBatch().GetOnComplete()
		if taken.GetState() != pb.BatchCallback_retrying || taken.GetError().GetReason() != "unique_taken" || taken.GetTaskId() != in || taken.GetNextAt() == nil {
			t.Errorf("whose key is taken: %v", taken)
		}
		if full.GetState() != pb.BatchCallback_retrying || full.GetError().GetReason() != "queue_full" || full.GetRefusals() == 0 || full.GetNextAt() == nil {
			t.Errorf("whose queue is full: %v", full)
		}
		m.Must(m.Tasks.CancelTasks(m.Ctx(), &pb.CancelTasksRequest{Ids: []string{in}}))
		var first *pb.BatchCallback
		m.Until("the first is enqueued", func() bool {
			b = batch(m, b.GetId())
			for _, c := range []*pb.BatchCallback{b.GetOnSuccess(), b.GetOnComplete()} {
				if c.GetState() == pb.BatchCallback_enqueued {
					first = c
				}
			}
			return first != nil
		})
		m.SetQueue("ops", &pb.QueueSettings{MaxTasks: 2})
		m.Until("both are enqueued", func() bool {
			b = batch(m, b.GetId())
			return b.GetOnSuccess().GetState() == pb.BatchCallback_enqueued && b.GetOnComplete().GetState() == pb.BatchCallback_enqueued
		})
		if c := b.GetOnSuccess(); c.GetError() != nil || c.GetNextAt() != nil || m.Get(c.GetTaskId()).GetCallbackOf() != b.GetId() {
			t.Errorf("in the end: %v", c)
		}
	})
}

// TestBatchExpires checks that an idle batch closes by itself, and enqueues on_complete but not on_success.
func TestBatchExpires(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		kept := createBatch(m, &pb.CreateBatchRequest{IdleTimeoutSeconds: 1})
		m.Enqueue(&pb.NewTask{Queue: "idle", BatchId: kept.GetId()})
		b := createBatch(m, &pb.CreateBatchRequest{
			OnSuccess: &pb.NewTask{Queue: "ops"}, OnComplete: &pb.NewTask{Queue: "ops"}, IdleTimeoutSeconds: 1,
		})
		week := createBatch(m, &pb.CreateBatchRequest{})
		if b.GetIdleTimeoutSeconds() != 1 || b.GetExpiresAt() == nil || b.GetExpired() {
			t.Errorf("a new batch: %v", b)
		}
		if got := week.GetExpiresAt().AsTime().Sub(week.GetCreatedAt().AsTime()).Hours(); got != 7*24 {
			t.Errorf("a batch without a time expires after %v h", got)
		}
		m.Until("it has expired", func() bool { return batch(m, b.GetId()).GetExpired() })
		b = batch(m, b.GetId())
		if b.GetState() != pb.Batch_ended || b.GetExpiresAt() != nil || b.GetOnSuccess().GetState() != pb.BatchCallback_never ||
			b.GetOnComplete().GetState() != pb.BatchCallback_enqueued {
			t.Errorf("in the end: %v", b)
		}
		if kept = batch(m, kept.GetId()); kept.GetState() != pb.Batch_open || kept.GetExpiresAt() != nil {
			t.Errorf("one with a task that waits: %v", kept)
		}
	})
}

// counted returns the value of a counter without labels.
func counted(m *rpctest.Member, name string) float64 {
	m.T.Helper()
	families, err := m.Registry.Gather()
	m.Check(err)
	for _, f := range families {
		if f.GetName() == name {
			return f.GetMetric()[0].GetCounter().GetValue()
		}
	}
	m.T.Fatalf("no metric %s", name)
	return 0
}

// TestBatchMetrics checks that each rejection of a callback and each expired batch is counted.
func TestBatchMetrics(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.SetQueue("ops", &pb.QueueSettings{MaxTasks: 1})
		m.Enqueue(&pb.NewTask{Queue: "ops"})
		createBatch(m, &pb.CreateBatchRequest{OnComplete: &pb.NewTask{Queue: "ops"}, IdleTimeoutSeconds: 1})
		m.Until("the batch has expired", func() bool { return counted(m, "rowlock_batches_expired_total") == 1 })
		m.Until("its callback is refused again", func() bool { return counted(m, "rowlock_batch_callback_refusals_total") >= 2 })
	})
}

// TestCopyOfCallbackNamesItsBatch repeats a finished callback by a retry, a correction and a retry from a step.
func TestCopyOfCallbackNamesItsBatch(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t)
		b := createBatch(m, &pb.CreateBatchRequest{OnComplete: &pb.NewTask{Queue: "ops"}})
		m.Must(m.Batches.CloseBatch(m.Ctx(), &pb.CloseBatchRequest{Id: b.GetId()}))
		session, want := m.Session("ops"), b.GetId()+"on_complete"
		run := func(how string) string {
			l := m.LeaseNext(session)
			if got := l.GetRelated().GetCallbackOf() + l.GetRelated().GetCallback(); got != want {
				t.Errorf("%s: got %q, want %q", how, got, want)
			}
			m.Record(l, &pb.JournalWrite{Kind: pb.JournalEntry_step, Name: "sum"})
			m.CompleteWith(l, nil)
			return l.GetId()
		}
		id := run("the callback")
		again := retryOptions{unfinishedOnly: new(false)}
		retryWith(m, again, id)
		correctWith(m, again, run("a retry"))
		m.Must(m.Steps().RetryFromStep(m.Ctx(), &pb.RetryFromStepRequest{TaskId: run("a correction"), Name: "sum", UnfinishedOnly: new(false)}))
		run("a retry from a step")
	})
}

// A handler may enqueue with a token that cannot run its own task.
func TestFanOutWithAProducersTokenCountsItsFinishedHolders(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group, root := servertest.StartGuarded(t, 1)
		m := group[0]
		m.Life = rpctest.WithToken(m.Life, root)
		created, err := pb.NewAccessServiceClient(m.Conn).CreateToken(m.Ctx(), &pb.CreateTokenRequest{Name: "app", Grants: []*pb.Grant{{Role: "producer"}}})
		m.Check(err)
		producer := rpctest.WithToken(t.Context(), created.GetSecret())
		session := m.Session("q")
		handler := m.LeaseNew(session)
		by := &pb.BatchMember{TaskId: handler.GetId(), Token: handler.GetToken()}

		fanOut := func() string {
			batch, err := m.Batches.CreateBatch(producer, &pb.CreateBatchRequest{AddedBy: by})
			m.Check(err)
			m.Must(m.Tasks.Enqueue(producer, &pb.EnqueueRequest{Tasks: []*pb.NewTask{{
				Queue: "q", BatchId: batch.GetBatch().GetId(), AddedBy: by, UniqueKey: "k", UniqueMode: pb.UniqueMode_return, UniqueWindowSeconds: 3600,
			}}}))
			return batch.GetBatch().GetId()
		}
		fanOut()
		m.CompleteWith(m.LeaseNext(session), nil)
		if got, err := m.Batches.GetBatch(m.Ctx(), &pb.GetBatchRequest{Id: fanOut()}); err != nil || got.GetBatch().GetCompleted() != 1 {
			t.Errorf("got %v, error %v; want the finished holder counted", got, err)
		}
	})
}
