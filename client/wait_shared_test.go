package client_test

import (
	"context"
	"errors"
	"fmt"
	"path"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// crowd is a client of the real server, all of whose long polls are in use.
type crowd struct {
	*client.Client
	t     *testing.T
	queue string
	free  func() // ends one of the long polls

	mu           sync.Mutex     // guards the fields below
	calls        map[string]int // by method
	active, peak int            // calls in progress
	asked        int            // waits in polls
	found        int            // lookups of keys that have ended
	pollErr      error          // if set, polls fail with it
}

func newCrowd(t *testing.T, config client.Config) *crowd {
	t.Helper()
	t.Parallel()
	addr, err := server.Addr()
	if err != nil {
		t.Fatal(err)
	}
	c := &crowd{t: t, queue: fmt.Sprint("crowd-", time.Now().UnixNano()), calls: map[string]int{}}
	config.Addrs = []string{addr}
	config.DialOptions = []grpc.DialOption{grpc.WithChainUnaryInterceptor(c.intercept)}
	c.Client = newClient(t, config)
	blocker := c.add(1)[0]
	ctx, cancel := context.WithCancel(t.Context())
	first := c.start(ctx, blocker)
	c.free = func() {
		cancel()
		_ = receive(t, first)
	}
	for range 255 {
		c.start(t.Context(), blocker)
	}
	c.until(func() bool { return c.calls["WaitTask"] >= 256 })
	return c
}

func (c *crowd) intercept(
	ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	c.mu.Lock()
	c.calls[path.Base(method)]++
	c.active++
	c.peak = max(c.peak, c.active)
	var err error
	if poll, ok := req.(*rowlockv1.PollTasksRequest); ok {
		c.asked += len(poll.GetWaits())
		err = c.pollErr
	}
	c.mu.Unlock()
	defer c.locked(func() {
		c.active--
		if get, ok := req.(*rowlockv1.GetTaskRequest); ok && get.GetUniqueKey() != "" {
			c.found++
		}
	})
	if err != nil {
		return err
	}
	return invoke(ctx, method, req, reply, cc, options...)
}

func (c *crowd) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// until waits for a condition on the guarded fields.
func (c *crowd) until(condition func() bool) {
	c.t.Helper()
	eventually.True(c.t, "the expected calls are made", func() (holds bool) {
		c.locked(func() { holds = condition() })
		return holds
	})
}

// add enqueues tasks whose unique keys are their indexes.
func (c *crowd) add(n int) []string {
	c.t.Helper()
	c.queue += "x" // a new queue, whose keys are free
	req := &rowlockv1.EnqueueRequest{}
	for i := range n {
		req.Tasks = append(req.Tasks, &rowlockv1.NewTask{Queue: c.queue, UniqueKey: fmt.Sprint(i), Payload: fmt.Append(nil, i)})
	}
	resp, err := rowlockv1.NewTaskServiceClient(c.Conn()).Enqueue(c.t.Context(), req)
	if err != nil {
		c.t.Fatal(err)
	}
	var ids []string
	for _, result := range resp.GetResults() {
		ids = append(ids, result.GetTaskId())
	}
	return ids
}

func (c *crowd) cancel(ids ...string) {
	c.t.Helper()
	if _, err := rowlockv1.NewTaskServiceClient(c.Conn()).CancelTasks(c.t.Context(), &rowlockv1.CancelTasksRequest{Ids: ids}); err != nil {
		c.t.Fatal(err)
	}
}

// start begins a wait. Its error says so if it returns anything but the cancelled task.
func (c *crowd) start(ctx context.Context, id string) <-chan error {
	return c.expect(id, func() (*client.TaskInfo, error) { return c.Wait(ctx, id) })
}

func (c *crowd) expect(id string, wait func() (*client.TaskInfo, error)) <-chan error {
	ended := make(chan error, 1)
	go func() {
		got, err := wait()
		if err == nil && (got.ID != id || got.State != client.Cancelled || string(got.Payload) != got.UniqueKey) {
			err = fmt.Errorf("got %+v, want the cancelled task %s", got, id)
		}
		ended <- err
	}()
	return ended
}

func TestManyWaitsShareRequests(t *testing.T) {
	for name, pollErr := range map[string]error{"polled": nil, "refused": status.Error(codes.Unimplemented, "unknown method")} {
		t.Run(name, func(t *testing.T) {
			c := newCrowd(t, client.Config{})
			c.locked(func() { c.pollErr = pollErr })
			ids := c.add(700)
			var waits []<-chan error
			for i, id := range ids {
				waits = append(waits, c.start(t.Context(), id))
				waits = append(waits, c.expect(id, func() (*client.TaskInfo, error) { return c.WaitByKey(t.Context(), c.queue, fmt.Sprint(i)) }))
			}
			for id, want := range map[string]error{"00000000ZZZZZ": client.ErrNotFound, "no ID": client.ErrInvalid} {
				if err := receive(t, c.start(t.Context(), id)); !errors.Is(err, want) {
					t.Errorf("%s: got %v, want %v", id, err, want)
				}
			}
			c.until(func() bool { return c.found == len(ids) })
			c.cancel(ids...)
			for _, wait := range waits {
				if err := receive(t, wait); err != nil {
					t.Fatal(err)
				}
			}
			c.locked(func() {
				// Each key is looked up once. With an interceptor, a wait also reads its task at its start and its end.
				if c.peak > 300 || pollErr == nil && c.calls["GetTask"] > 5*len(ids)+2 {
					t.Errorf("%d calls were in progress at once, of %v", c.peak, c.calls)
				}
			})
		})
	}
}

// TestSharedWaitsCountAgainstLongPolls checks that a long poll that ends goes to no other wait while there are too many.
func TestSharedWaitsCountAgainstLongPolls(t *testing.T) {
	c := newCrowd(t, client.Config{})
	ids := c.add(2)
	c.cancel(ids[0])
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	shared := c.start(ctx, ids[1])
	c.until(func() bool { return c.asked > 0 })
	c.free()

	longPolls := func() (made int) {
		c.locked(func() { made = -c.calls["WaitTask"] })
		if err := receive(t, c.start(t.Context(), ids[0])); err != nil {
			t.Fatal(err)
		}
		c.locked(func() { made += c.calls["WaitTask"] })
		return made
	}
	if got := longPolls(); got != 0 {
		t.Errorf("during 256 other waits: got %d long polls, want 0", got)
	}
	cancel()
	_ = receive(t, shared)
	if got := longPolls(); got != 1 {
		t.Errorf("during 255 other waits: got %d long polls, want 1", got)
	}
}

func TestSharedWaitsForCheckpoints(t *testing.T) {
	c := newCrowd(t, client.Config{})
	id := c.add(1)[0]
	ended := make(chan error, 1)
	go func() {
		_, err := c.WaitForCheckpoint(t.Context(), id, "status", 0)
		ended <- err
	}()
	c.until(func() bool { return c.asked > 0 })
	c.cancel(id)
	if err := receive(t, ended); !errors.Is(err, client.ErrTaskEnded) {
		t.Errorf("got %v, want ErrTaskEnded", err)
	}
}

func TestSharedWaitsEndEarly(t *testing.T) {
	c := newCrowd(t, client.Config{RetryFor: -1})
	id := c.add(1)[0]
	expired, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	staying := c.start(t.Context(), id)
	if err := receive(t, c.start(expired, id)); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("at the deadline: got %v", err)
	}
	c.locked(func() { c.pollErr = refusal(codes.Unavailable, "not_leader") })
	if err := receive(t, staying); !errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrUnknownOutcome) {
		t.Errorf("without a server: got %v", err)
	}
	c.locked(func() {
		c.pollErr = nil
		c.asked = 0
	})
	staying = c.start(t.Context(), id)
	c.until(func() bool { return c.asked > 0 })
	if err := c.Close(); err != nil {
		t.Error(err)
	}
	if err := receive(t, staying); !errors.Is(err, client.ErrClosed) {
		t.Errorf("after Close: got %v", err)
	}
}
