package client_test

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// forgetful is a server that accepts every call and loses its response.
type forgetful struct {
	addr string

	mu  sync.Mutex // guards what follows
	ids map[string][]string
}

func startForgetful(t *testing.T) *forgetful {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return serveForgetful(t, l)
}

func serveForgetful(t *testing.T, l net.Listener) *forgetful {
	f := &forgetful{addr: l.Addr().String(), ids: map[string][]string{}}
	s := grpc.NewServer(grpc.UnknownServiceHandler(f.take))
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = s.Serve(l)
	}()
	t.Cleanup(func() {
		s.Stop()
		<-done
	})
	return f
}

// take records the request ID of each call.
func (f *forgetful) take(_ any, stream grpc.ServerStream) error {
	path, _ := grpc.MethodFromServerStream(stream)
	if path == rowlockv1.ClusterService_GetStatus_FullMethodName {
		return stream.SendMsg(&rowlockv1.GetStatusResponse{FeatureLevel: protocol.MinLevel})
	}
	path = path[1:]
	d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.Replace(path, "/", ".", 1)))
	if err != nil {
		return status.Error(codes.Unimplemented, path)
	}
	method, _ := d.(protoreflect.MethodDescriptor)
	kind, err := protoregistry.GlobalTypes.FindMessageByName(method.Input().FullName())
	if err != nil {
		return err
	}
	m := kind.New().Interface()
	if err := stream.RecvMsg(m); err != nil {
		return err
	}
	if r, ok := m.(interface{ GetRequestId() string }); ok {
		f.mu.Lock()
		f.ids[string(method.Name())] = append(f.ids[string(method.Name())], r.GetRequestId())
		f.mu.Unlock()
	}
	return status.Error(codes.Unavailable, "the connection broke")
}

// changes returns the calls that change state.
func changes(c *client.Client) map[string]func(context.Context) error {
	const id = "0000000000001"
	return map[string]func(context.Context) error{
		"Enqueue":     func(ctx context.Context) error { return second(c.Enqueue(ctx, raw("a"))) },
		"EnqueueMany": func(ctx context.Context) error { return second(c.EnqueueMany(ctx, []client.NewTask{{Args: raw("a")}})) },
		"EnqueueGraph": func(ctx context.Context) error {
			return second(c.Workflows().Enqueue(ctx, client.NewGraph("g").Add("a", raw("a"))))
		},
		"CancelWorkflow": func(ctx context.Context) error {
			return second(c.Workflows().Cancel(ctx, id))
		},
		"CancelTasks":    func(ctx context.Context) error { return second(c.Cancel(ctx, id)) },
		"RetryTasks":     func(ctx context.Context) error { return second(c.Retry(ctx, id)) },
		"CorrectTasks":   func(ctx context.Context) error { return second(c.Correct(ctx, client.Correction{ID: id, Queue: "q"})) },
		"EditTasks":      func(ctx context.Context) error { return second(c.Edit(ctx, client.Correction{ID: id, Queue: "q"})) },
		"DeleteTasks":    func(ctx context.Context) error { return second(c.Delete(ctx, id)) },
		"ResetTasks":     func(ctx context.Context) error { return second(c.Reset(ctx, id)) },
		"MoveTasks":      func(ctx context.Context) error { return second(c.Move(ctx, "q", id)) },
		"ImportTasks":    func(ctx context.Context) error { return second(c.Import(ctx, []*client.TaskInfo{{ID: id}})) },
		"RescheduleTask": func(ctx context.Context) error { return c.Reschedule(ctx, id, client.Schedule{}) },
		"CreateBatch":    func(ctx context.Context) error { return second(c.Batches().Create(ctx, client.NewBatch{})) },
		"CloseBatch":     func(ctx context.Context) error { return second(c.Batches().Close(ctx, id)) },
		"CancelBatch":    func(ctx context.Context) error { return second(c.Batches().Cancel(ctx, id)) },
		"StartOperation": func(ctx context.Context) error {
			return second(c.Operations().Start(ctx, client.CancelAction, client.Selection{AllQueues: true}))
		},
		"AbortOperation":  func(ctx context.Context) error { return second(c.Operations().Abort(ctx, id)) },
		"SetQueue":        func(ctx context.Context) error { return second(c.Queues().Set(ctx, "q", client.QueueSettings{})) },
		"PauseQueue":      func(ctx context.Context) error { return c.Queues().Pause(ctx, "q") },
		"ResumeQueue":     func(ctx context.Context) error { return c.Queues().Resume(ctx, "q") },
		"DrainQueue":      func(ctx context.Context) error { return c.Queues().Drain(ctx, "q") },
		"PurgeQueue":      func(ctx context.Context) error { return second(c.Queues().Purge(ctx, "q")) },
		"DeleteQueue":     func(ctx context.Context) error { return c.Queues().Delete(ctx, "q") },
		"PutSchedule":     func(ctx context.Context) error { return second(c.Schedules().Put(ctx, "s", "@daily", raw("a"))) },
		"PauseSchedule":   func(ctx context.Context) error { return c.Schedules().Pause(ctx, "s") },
		"ResumeSchedule":  func(ctx context.Context) error { return c.Schedules().Resume(ctx, "s") },
		"DeleteSchedule":  func(ctx context.Context) error { return c.Schedules().Delete(ctx, "s") },
		"TriggerSchedule": func(ctx context.Context) error { return second(c.Schedules().Trigger(ctx, "s")) },
		"AcknowledgeSchedule": func(ctx context.Context) error {
			return c.Schedules().Acknowledge(ctx, "s", time.Unix(1, 0), "")
		},
		"BackfillSchedule": func(ctx context.Context) error {
			return second(c.Schedules().Backfill(ctx, "s", client.Backfill{From: time.Unix(1, 0)}))
		},
	}
}

// TestLostResponsesKeepRequestID checks that every call that changes state has an unknown outcome if its response is lost, and that all its
// retries use the caller's request ID.
func TestLostResponsesKeepRequestID(t *testing.T) {
	synctest.Test(t, testLostResponsesKeepRequestID)
}

func testLostResponsesKeepRequestID(t *testing.T) {
	l := bufconn.Listen(1 << 20) // simulated time does not pass while a goroutine waits for a socket
	f := serveForgetful(t, l)
	c := newClient(t, client.Config{Addrs: []string{"127.0.0.1:1"}, RetryFor: 500 * time.Millisecond, DialOptions: []grpc.DialOption{
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }),
	}})
	ctx := client.WithRequestID(t.Context(), "order-4711")
	var calls sync.WaitGroup
	for name, call := range changes(c) {
		calls.Go(func() {
			for range 2 {
				if err := call(ctx); !errors.Is(err, client.ErrUnknownOutcome) || !errors.Is(err, client.ErrUnavailable) {
					t.Errorf("%s: got %v, want ErrUnknownOutcome and ErrUnavailable", name, err)
				}
			}
		})
	}
	calls.Wait()
	if _, err := c.Get(t.Context(), "0000000000001"); errors.Is(err, client.ErrUnknownOutcome) || !errors.Is(err, client.ErrUnavailable) {
		t.Errorf("Get: got %v, want ErrUnavailable only", err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for name := range changes(c) {
		ids := f.ids[strings.TrimSuffix(name, "Many")]
		if len(ids) < 2 || slices.ContainsFunc(ids, func(id string) bool { return id != "order-4711" }) {
			t.Errorf("%s was sent with the IDs %q, want the caller's ID on every attempt", name, ids)
		}
	}
}

// TestRefusalHasKnownOutcome checks that a server's explicit refusal is a known outcome, even with the code Unavailable.
func TestRefusalHasKnownOutcome(t *testing.T) {
	for _, reason := range []string{"not_leader", "stopping", "second_cluster"} {
		f := startFake(t)
		f.before = func(*rowlockv1.EnqueueRequest) error { return refusal(codes.Unavailable, reason) }
		c := newClient(t, client.Config{Addrs: []string{f.addr}, RetryFor: -1})
		if _, err := c.Enqueue(t.Context(), raw("a")); errors.Is(err, client.ErrUnknownOutcome) || !errors.Is(err, client.ErrUnavailable) {
			t.Errorf("%s: got %v, want ErrUnavailable only", reason, err)
		}
	}
}

// TestOnlyWritesHaveUnknownOutcomes checks that every API method is classified correctly as a read or a write.
func TestOnlyWritesHaveUnknownOutcomes(t *testing.T) {
	read := strings.Fields(`GetTask ListTasks SearchTasks ExplainTask WaitTask ListQueues GetQueue ListWorkers GetWorker GetStatus ListMembers
		GetBackupHealth PollTasks
		Describe Judge ReadIndex ReadLog ListSchedules GetSchedule ListScheduleHistory CountOperation GetOperation ListOperations
		ListDeadLetterGroups GetWorkflow ListWorkflows GetBatch ListBatches ListTokens ListAudit GetActivity GetSecurity GetQuota ListQuotas ListAlerts GetOutput ReadOutput
		ReadActivity ReadTokenUses ReadJournal ListSteps ListKeys ReadStream`)
	f := startForgetful(t)
	c := newClient(t, client.Config{Addrs: []string{f.addr}, RetryFor: -1})
	protoregistry.GlobalFiles.RangeFilesByPackage("rowlock.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			s := file.Services().Get(i)
			for k := range s.Methods().Len() {
				m := s.Methods().Get(k)
				if m.IsStreamingClient() || m.IsStreamingServer() {
					continue
				}
				err := c.Conn().Invoke(t.Context(), "/"+string(s.FullName())+"/"+string(m.Name()), message(t, m.Input()), message(t, m.Output()))
				if want := !slices.Contains(read, string(m.Name())); errors.Is(err, client.ErrUnknownOutcome) != want {
					t.Errorf("%s: %v; want its outcome to be unknown: %v", m.Name(), err, want)
				}
			}
		}
		return true
	})
}

func message(t *testing.T, d protoreflect.MessageDescriptor) proto.Message {
	t.Helper()
	kind, err := protoregistry.GlobalTypes.FindMessageByName(d.FullName())
	if err != nil {
		t.Fatal(err)
	}
	return kind.New().Interface()
}

// TestRetryForBoundsCalls checks that RetryFor limits a whole call, however many requests it needs.
func TestRetryForBoundsCalls(t *testing.T) {
	f := startFake(t)
	var requests atomic.Int32
	f.before = func(*rowlockv1.EnqueueRequest) error {
		requests.Add(1)
		return refusal(codes.Unavailable, "not_leader")
	}
	c := newClient(t, client.Config{Addrs: []string{f.addr}, InFlight: 1, RetryFor: 500 * time.Millisecond})
	const parts = 20
	tasks := make([]client.NewTask, parts*2000)
	for i := range tasks {
		tasks[i].Args = raw("a")
	}
	if _, err := c.EnqueueMany(t.Context(), tasks); !errors.Is(err, client.ErrUnavailable) {
		t.Errorf("got %v, want ErrUnavailable", err)
	}
	if n := requests.Load(); n > 2*parts {
		t.Errorf("got %d requests for %d parts, want at most 2 per part", n, parts)
	}
}

// TestContextServesOneCall makes every pair of calls with one context. Only a repetition may succeed.
func TestContextServesOneCall(t *testing.T) {
	c := connect()
	defer c.Close()
	queue := client.Queue(rand.Text())
	enqueue := func(args client.Args, options ...client.Option) func(context.Context) error {
		return func(ctx context.Context) error {
			_, err := c.Enqueue(ctx, args, append(options, queue, client.Label("span", rand.Text()))...)
			return err
		}
	}
	calls := []func(context.Context) error{
		enqueue(SendEmail{"ada"}), enqueue(SendEmail{"bob"}), enqueue(SendEmail{"ada"}, client.Delay(time.Hour)),
		func(ctx context.Context) error {
			_, err := c.Workflows().Enqueue(ctx, client.NewGraph("g").Add("a", SendEmail{"ada"}, queue))
			return err
		},
	}
	for i, first := range calls {
		for k, second := range calls {
			ctx := client.WithRequestID(t.Context(), rand.Text())
			if err := enqueue(SendEmail{}, client.Priority(10))(ctx); !errors.Is(err, client.ErrInvalid) { // it does not use up the ID
				t.Fatalf("got %v, want ErrInvalid", err)
			}
			errs := make(chan error, 1)
			go func() { errs <- first(ctx) }()
			a, b := second(ctx), <-errs
			if err := errors.Join(a, b); a != nil && b != nil || i == k && err != nil || i != k && !errors.Is(err, client.ErrConflict) {
				t.Errorf("calls %d and %d: got %v and %v, want one ErrConflict if they differ", i, k, b, a)
			}
		}
	}
}

// TestBulkRetryEnqueuesTheRestOnce uses tasks that are large enough for the server to split the request.
func TestBulkRetryEnqueuesTheRestOnce(t *testing.T) {
	c := connect()
	defer c.Close()
	const size = 50 << 10
	for name, limit := range map[string]func(queue string, tasks uint64) error{
		"queue": func(queue string, tasks uint64) error {
			_, err := c.Queues().Set(t.Context(), queue, client.QueueSettings{MaxTasks: tasks})
			return err
		},
		"quota": func(queue string, tasks uint64) error {
			_, err := rowlockv1.NewQuotaServiceClient(c.Conn()).SetQuota(t.Context(),
				&rowlockv1.SetQuotaRequest{Pattern: queue, Limits: &rowlockv1.QuotaLimits{PayloadBytes: tasks*size + size/2}})
			return err
		},
	} {
		queue := rand.Text()
		tasks := slices.Repeat([]client.NewTask{{Args: client.Raw("k", make([]byte, size)), Options: []client.Option{client.Queue(queue)}}}, 12)
		ids := map[string]bool{}
		for _, room := range []uint64{2, 2, 3, 4, 7, 100, 100} {
			if err := limit(queue, room); err != nil {
				t.Fatal(err)
			}
			receipts, err := c.EnqueueMany(client.WithRequestID(t.Context(), queue), tasks)
			if room < 12 && !errors.Is(err, client.ErrQueueFull) || room > 12 && err != nil {
				t.Fatalf("a %s with room for %d of 12: got %v", name, room, err)
			}
			for _, r := range receipts {
				ids[r.ID] = true
			}
		}
		delete(ids, "")
		if q, err := c.Queues().Get(t.Context(), queue); err != nil || q.Pending != 12 || len(ids) != 12 {
			t.Errorf("%s: got %d IDs and %+v (%v), want 12 tasks", name, len(ids), q, err)
		}
		c.Queues().Purge(t.Context(), queue)
		c.Quotas().Delete(t.Context(), queue)
	}
}
