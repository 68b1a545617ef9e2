package client_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func raw(kind string) client.Args { return client.Raw(kind, []byte("{}")) }

// A program's interceptor sees the tasks of a request, and may change them.
func TestInterceptorSeesTasks(t *testing.T) {
	f := startFake(t)
	var seen atomic.Int32
	label := func(ctx context.Context, method string, req, reply any, c *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
		if r, ok := req.(*rowlockv1.EnqueueRequest); ok {
			for _, task := range r.GetTasks() {
				seen.Add(1)
				task.Labels = map[string]string{"by": "interceptor"}
			}
		}
		return invoke(ctx, method, req, reply, c, options...)
	}
	c := newClient(t, client.Config{Addrs: []string{f.addr}, DialOptions: []grpc.DialOption{grpc.WithUnaryInterceptor(label)}})
	if _, err := c.EnqueueMany(t.Context(), []client.NewTask{{Args: raw("a")}, {Args: raw("b")}}); err != nil {
		t.Fatal(err)
	}
	if n := seen.Load(); n != 2 {
		t.Errorf("the interceptor saw %d tasks, want 2", n)
	}
	for _, r := range f.requests() {
		if len(r.GetTasks()) != 2 || r.GetTasks()[1].GetKind() != "b" || r.GetTasks()[1].GetLabels()["by"] != "interceptor" {
			t.Errorf("the server got %v", r)
		}
	}
}

// Calls that are made while a request is in flight share the next request.
func TestEnqueueCoalesces(t *testing.T) {
	const callers = 200
	f := startFake(t)
	arrived, release := make(chan struct{}, callers), make(chan struct{})
	f.before = func(*rowlockv1.EnqueueRequest) error {
		arrived <- struct{}{}
		<-release
		return nil
	}
	c := newClient(t, client.Config{Addrs: []string{f.addr}, InFlight: 1})
	var calls sync.WaitGroup
	enqueue := func(kind string) {
		r, err := c.Enqueue(t.Context(), raw(kind))
		if err != nil || r.ID != "id-of-"+kind {
			t.Errorf("Enqueue %s: %+v, %v", kind, r, err)
		}
	}
	calls.Go(func() { enqueue("first") })
	receive(t, arrived)
	for i := range callers {
		calls.Go(func() { enqueue(fmt.Sprint("k", i)) })
	}
	eventually.True(t, "the calls wait in a batch", func() bool { return client.Waiting(c) == callers })
	close(release)
	calls.Wait()
	if n := len(f.requests()); n != 2 {
		t.Errorf("%d calls took %d requests, want 2", callers+1, n)
	}
}

// With a distant server, a call does not wait for the response to the previous one.
func TestEnqueueOverlapsOnASlowNetwork(t *testing.T) {
	const warmUp = 4
	f := startFake(t)
	arrived, release := make(chan struct{}, warmUp), make(chan struct{})
	f.before = func(*rowlockv1.EnqueueRequest) error {
		arrived <- struct{}{}
		<-release
		return nil
	}
	c := newClient(t, client.Config{Addrs: []string{f.addr}})
	var calls sync.WaitGroup
	defer calls.Wait()
	defer close(release)
	enqueue := func() {
		calls.Go(func() {
			if _, err := c.Enqueue(t.Context(), raw("k")); err != nil {
				t.Error(err)
			}
		})
		receive(t, arrived)
	}
	for range warmUp {
		enqueue()
		time.Sleep(5 * time.Millisecond) // fixed wait: the simulated round-trip time
		release <- struct{}{}
		calls.Wait()
	}
	// Many tasks in flight are no reason to wait either.
	calls.Go(func() { c.EnqueueMany(t.Context(), slices.Repeat([]client.NewTask{{Args: raw("k")}}, 64)) })
	receive(t, arrived)
	enqueue()
	enqueue()
}

// TestEnqueueRetriesLostResponse checks that a request whose response is lost is resent with the same identity, so that it creates no
// duplicate.
func TestEnqueueRetriesLostResponse(t *testing.T) {
	for _, oneShot := range []bool{false, true} {
		t.Run(fmt.Sprintf("one shot %v", oneShot), func(t *testing.T) {
			f := startFake(t)
			var lost atomic.Int32
			f.after = func(*rowlockv1.EnqueueRequest) error {
				if lost.Add(1) <= 2 {
					return status.Error(codes.Unavailable, "the connection broke")
				}
				return nil
			}
			c := newClient(t, client.Config{Addrs: []string{f.addr}, OneShot: oneShot})
			if _, err := c.Enqueue(t.Context(), raw("a")); err != nil {
				t.Fatal(err)
			}
			if n := f.count("a"); n != 1 {
				t.Errorf("%d tasks, want 1", n)
			}
			reqs := f.requests()
			if len(reqs) != 3 {
				t.Fatalf("%d requests, want 3", len(reqs))
			}
			if oneShot == (reqs[0].GetRequestId() == "") || oneShot == (reqs[0].GetProducerId() != 0) {
				t.Errorf("wrong identity: %v", reqs[0])
			}
		})
	}
}

// TestEnqueueExactlyOnce checks that each acknowledged task exists exactly once while requests and responses are lost at random.
func TestEnqueueExactlyOnce(t *testing.T) {
	f := startFake(t)
	lose := func(*rowlockv1.EnqueueRequest) error {
		switch rand.IntN(8) {
		case 0:
			return status.Error(codes.Unavailable, "lost")
		case 1:
			return status.Error(codes.DeadlineExceeded, "late")
		}
		return nil
	}
	f.before, f.after = lose, lose
	c := newClient(t, client.Config{Addrs: []string{f.addr}, InFlight: 4})
	var calls sync.WaitGroup
	for g := range 16 {
		calls.Go(func() {
			for i := range 20 {
				kind := fmt.Sprintf("k-%d-%d", g, i)
				_, err := c.Enqueue(t.Context(), raw(kind))
				if n := f.count(kind); err != nil || n != 1 {
					t.Errorf("%s: %d tasks, %v", kind, n, err)
				}
			}
		})
	}
	calls.Wait()
	checkAckedBelow(t, f.requests())
}

// checkAckedBelow checks that acked_below never exceeds a request's own sequence number, and that it advances.
func checkAckedBelow(t *testing.T, reqs []*rowlockv1.EnqueueRequest) {
	t.Helper()
	var highest uint64
	for _, r := range reqs {
		if r.GetAckedBelow() > r.GetSequence() {
			t.Errorf("sequence %d with acked_below %d", r.GetSequence(), r.GetAckedBelow())
		}
		highest = max(highest, r.GetAckedBelow())
	}
	if highest < 2 {
		t.Errorf("acked_below never rose")
	}
}

// TestEnqueueForgottenProducer checks that a request is resent in a new session if it was never applied, and otherwise fails with an
// unknown outcome.
func TestEnqueueForgottenProducer(t *testing.T) {
	forgotten := refusal(codes.FailedPrecondition, "unknown_producer")
	t.Run("known outcome", func(t *testing.T) {
		f := startFake(t)
		f.before = func(r *rowlockv1.EnqueueRequest) error {
			if r.GetProducerId() == 1 {
				return forgotten
			}
			return nil
		}
		c := newClient(t, client.Config{Addrs: []string{f.addr}})
		if _, err := c.Enqueue(t.Context(), raw("a")); err != nil || f.count("a") != 1 {
			t.Errorf("%d tasks, %v", f.count("a"), err)
		}
	})
	t.Run("unknown outcome", func(t *testing.T) {
		f := startFake(t)
		var calls atomic.Int32
		f.before = func(r *rowlockv1.EnqueueRequest) error {
			if r.GetProducerId() != 1 {
				return nil
			}
			if calls.Add(1) == 1 {
				return status.Error(codes.Unavailable, "lost")
			}
			return forgotten
		}
		c := newClient(t, client.Config{Addrs: []string{f.addr}})
		_, err := c.Enqueue(t.Context(), raw("a"))
		if !errors.Is(err, client.ErrUnknownOutcome) {
			t.Errorf("got %v, want ErrUnknownOutcome", err)
		}
		if _, err := c.Enqueue(t.Context(), raw("b")); err != nil {
			t.Errorf("the client did not open a new session: %v", err)
		}
	})
	t.Run("sequence forgotten", func(t *testing.T) {
		f := startFake(t)
		f.before = func(*rowlockv1.EnqueueRequest) error { return refusal(codes.FailedPrecondition, "sequence_forgotten") }
		c := newClient(t, client.Config{Addrs: []string{f.addr}})
		if _, err := c.Enqueue(t.Context(), raw("a")); !errors.Is(err, client.ErrUnknownOutcome) {
			t.Errorf("got %v, want ErrUnknownOutcome", err)
		}
	})
}

// A malformed task does not cause other tasks in the same request to fail.
func TestEnqueueIsolatesMalformed(t *testing.T) {
	f := startFake(t)
	f.before = func(r *rowlockv1.EnqueueRequest) error {
		for _, task := range r.GetTasks() {
			if strings.HasPrefix(task.GetKind(), "bad") {
				return refusal(codes.InvalidArgument, "invalid")
			}
		}
		return nil
	}
	c := newClient(t, client.Config{Addrs: []string{f.addr}})
	tasks := make([]client.NewTask, 100)
	for i := range tasks {
		tasks[i].Args = raw(fmt.Sprint("good", i))
	}
	tasks[17].Args, tasks[63].Args = raw("bad1"), raw("bad2")
	receipts, err := c.EnqueueMany(t.Context(), tasks)
	partial, ok := errors.AsType[*client.PartialError](err)
	if !ok || partial.Failed != 2 || !errors.Is(err, client.ErrInvalid) {
		t.Fatalf("got %v, want 2 refused", err)
	}
	for i, r := range receipts {
		kind := tasks[i].Args.Kind()
		if bad := strings.HasPrefix(kind, "bad"); bad != errors.Is(r.Err, client.ErrInvalid) || (!bad && f.count(kind) != 1) {
			t.Errorf("%s: %+v, %d tasks", kind, r, f.count(kind))
		}
	}
}

// A denial fails only the call that caused it, as a whole. The tasks of a request that may have been applied are not sent again.
func TestEnqueueIsolatesDenied(t *testing.T) {
	denied := refusal(codes.PermissionDenied, "denied")
	for name, test := range map[string]struct {
		refusals []error // for the successive requests with a bad task; the last repeats
		others   error   // what the calls without a bad task get
		refused  int32
	}{
		"denied":        {[]error{denied}, nil, 3},
		"invalid token": {[]error{refusal(codes.Unauthenticated, "unauthenticated")}, client.ErrDenied, 1},
		"proxy":         {[]error{refusal(codes.PermissionDenied, "")}, client.ErrDenied, 1},
		"in doubt":      {[]error{refusal(codes.Unavailable, "unknown_outcome"), denied}, client.ErrUnknownOutcome, 2},
	} {
		t.Run(name, func(t *testing.T) {
			f := startFake(t)
			arrived, release := make(chan struct{}, 1), make(chan struct{})
			var refused atomic.Int32
			f.before = func(r *rowlockv1.EnqueueRequest) error {
				for _, task := range r.GetTasks() {
					switch task.GetKind() {
					case "first":
						arrived <- struct{}{}
						<-release
					case "bad":
						return test.refusals[min(int(refused.Add(1)), len(test.refusals))-1]
					}
				}
				return nil
			}
			c := newClient(t, client.Config{Addrs: []string{f.addr}, InFlight: 1})
			var calls sync.WaitGroup
			enqueue := func(want error, kinds ...string) {
				var tasks []client.NewTask
				for _, kind := range kinds {
					tasks = append(tasks, client.NewTask{Args: raw(kind)})
				}
				_, err := c.EnqueueMany(t.Context(), tasks)
				if n := f.count(kinds[0]); !errors.Is(err, want) || n > 1 || (n == 1) != (want == nil) {
					t.Errorf("%v: got %v and %d tasks, want %v", kinds, err, n, want)
				}
			}
			queued := func(n int) {
				eventually.True(t, "the calls wait in a batch", func() bool { return client.Waiting(c) == n })
			}
			calls.Go(func() { enqueue(nil, "first") })
			receive(t, arrived)
			calls.Go(func() { enqueue(test.others, "before") })
			queued(1)
			calls.Go(func() { enqueue(client.ErrDenied, "same call", "bad") })
			queued(3)
			calls.Go(func() {
				if _, err := c.Enqueue(t.Context(), raw("after")); !errors.Is(err, test.others) {
					t.Errorf("the last call got %v, want %v", err, test.others)
				}
			})
			queued(4)
			close(release)
			calls.Wait()
			if n := refused.Load(); n > test.refused {
				t.Errorf("%d requests were refused, want at most %d", n, test.refused)
			}
		})
	}
}

// EnqueueMany splits any number of tasks into requests within the servers' limits.
func TestEnqueueManySplits(t *testing.T) {
	f := startFake(t)
	f.before = func(r *rowlockv1.EnqueueRequest) error {
		size := 0
		for _, task := range r.GetTasks() {
			size += len(task.GetPayload())
		}
		if len(r.GetTasks()) > 10_000 || size > 4<<20 {
			return refusal(codes.Internal, "too large")
		}
		return nil
	}
	c := newClient(t, client.Config{Addrs: []string{f.addr}})
	tasks := make([]client.NewTask, 25_000)
	for i := range tasks {
		size := 10
		if i%1000 == 0 {
			size = 256 << 10
		}
		tasks[i].Args = client.Raw(fmt.Sprint(i), make([]byte, size))
	}
	receipts, err := c.EnqueueMany(t.Context(), tasks)
	if err != nil {
		t.Fatal(err)
	}
	for i, r := range receipts {
		if r.ID != fmt.Sprint("id-of-", i) {
			t.Fatalf("receipt %d is %+v", i, r)
		}
	}
}

// TestCancelWithdrawsUnsentTask checks that cancelling a call withdraws its task, unless the task is already in flight.
func TestCancelWithdrawsUnsentTask(t *testing.T) {
	f := startFake(t)
	arrived, release := make(chan struct{}, 8), make(chan struct{})
	f.before = func(*rowlockv1.EnqueueRequest) error {
		arrived <- struct{}{}
		<-release
		return nil
	}
	c := newClient(t, client.Config{Addrs: []string{f.addr}, InFlight: 1})
	enqueue := func(kind string) (context.CancelFunc, <-chan error) {
		ctx, cancel := context.WithCancel(t.Context())
		result := make(chan error, 1)
		go func() {
			_, err := c.Enqueue(ctx, raw(kind))
			result <- err
		}()
		return cancel, result
	}
	cancelSent, sent := enqueue("sent")
	receive(t, arrived)
	cancelWaiting, waiting := enqueue("waiting")
	_, other := enqueue("other")
	eventually.True(t, "two calls wait", func() bool { return client.Waiting(c) == 2 })
	cancelSent()
	cancelWaiting()
	if err := receive(t, sent); !errors.Is(err, client.ErrUnknownOutcome) || !errors.Is(err, context.Canceled) {
		t.Errorf("on its way: got %v, want ErrUnknownOutcome and context.Canceled", err)
	}
	if err := receive(t, waiting); errors.Is(err, client.ErrUnknownOutcome) || !errors.Is(err, context.Canceled) {
		t.Errorf("not sent: got %v, want context.Canceled only", err)
	}
	close(release)
	if err := receive(t, other); err != nil {
		t.Errorf("the other call: %v", err)
	}
	if n := f.count("waiting"); n != 0 {
		t.Errorf("a task was sent whose caller had gone away")
	}
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := c.Enqueue(cancelled, raw("late")); !errors.Is(err, context.Canceled) {
		t.Errorf("with a context that is done: %v", err)
	}
}

// TestCloseFailsPendingCalls checks that calls in progress and later calls fail with ErrClosed.
func TestCloseFailsPendingCalls(t *testing.T) {
	f := startFake(t)
	arrived := make(chan struct{}, 1)
	f.before = func(*rowlockv1.EnqueueRequest) error {
		select {
		case arrived <- struct{}{}:
		default:
		}
		return status.Error(codes.Unavailable, "lost")
	}
	c, err := client.New(client.Config{Addrs: []string{f.addr}})
	if err != nil {
		t.Fatal(err)
	}
	result := make(chan error, 1)
	go func() {
		_, err := c.Enqueue(t.Context(), raw("a"))
		result <- err
	}()
	receive(t, arrived)
	if err := c.Close(); err != nil {
		t.Errorf("Close: %v", err)
	}
	if err := receive(t, result); !errors.Is(err, client.ErrClosed) || !errors.Is(err, client.ErrUnknownOutcome) {
		t.Errorf("got %v, want ErrClosed and ErrUnknownOutcome", err)
	}
	if _, err := c.Enqueue(t.Context(), raw("b")); !errors.Is(err, client.ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
	if _, err := c.Get(t.Context(), "x"); !errors.Is(err, client.ErrClosed) {
		t.Errorf("Get after Close: %v", err)
	}
}

// TestConflictNamesExistingTask checks that ErrConflict carries the ID of the task that holds the unique key.
func TestConflictNamesExistingTask(t *testing.T) {
	f := startFake(t)
	f.before = func(*rowlockv1.EnqueueRequest) error {
		return refusal(codes.AlreadyExists, "unique_taken", "task_id", "there")
	}
	c := newClient(t, client.Config{Addrs: []string{f.addr}})
	_, err := c.Enqueue(t.Context(), raw("a"), client.Unique("k"))
	if e, ok := errors.AsType[*client.Error](err); !ok || !errors.Is(err, client.ErrConflict) || e.ExistingID != "there" {
		t.Errorf("got %v", err)
	}
}

func TestNegativeDelayIsNoDelay(t *testing.T) {
	c := connect()
	defer c.Close()
	r, err := c.Enqueue(t.Context(), SendEmail{}, client.Queue("overdue"), client.Delay(-time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Reschedule(t.Context(), r.ID, client.Schedule{Delay: -time.Hour}); err != nil {
		t.Error(err)
	}
}
