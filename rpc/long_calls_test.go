package rpc

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func withConcurrency(r concurrencyLimits) rpctest.Option {
	return rpctest.WithAPI(func(c *Config) { c.concurrency = r })
}

// short sends a short request, which must succeed while long requests are waiting.
func (m *member) short(what, id string) {
	m.T.Helper()
	if _, err := m.Tasks.GetTask(m.Ctx(), &pb.GetTaskRequest{Id: id}); err != nil {
		m.T.Errorf("a short call beside %s: %v", what, err)
	}
}

// TestLongCallsAreLimitedPerConnection fills a connection with long requests of every kind. A further long request is rejected, and a short
// one succeeds.
func TestLongCallsAreLimitedPerConnection(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := start(t, withConcurrency(concurrencyLimits{streams: 5, longPerConn: 4, waiting: 100, longHTTP: 100, forwardedPerConn: 100}))
		id, session := m.Enqueue(rpctest.Some(1, "q")...)[0], m.Session("idle")
		ctx, cancel := context.WithCancel(m.Ctx())
		defer cancel()
		watches := pb.NewWatchServiceClient(m.Conn)
		go func() { _, _ = watches.WaitTask(ctx, &pb.WaitTaskRequest{Id: id, WaitSeconds: 60}) }()         // until cancel
		go func() { _, _ = m.Workers.Lease(ctx, &pb.LeaseRequest{SessionId: session, WaitSeconds: 60}) }() // until cancel
		m.Until("both wait", func() bool { return m.Metric("rowlock_task_waiters") == 1 && m.WorkService.Stats().Takers == 1 })
		watching, err := watches.Watch(ctx, &pb.WatchRequest{})
		if err == nil {
			_, err = watching.Recv()
		}
		m.Check(err)
		m.Work(rpctest.Hello("idle"), 1)

		for _, beyond := range []struct {
			what string
			call func() error
		}{
			{"WaitTask", func() error {
				_, err := watches.WaitTask(ctx, &pb.WaitTaskRequest{Id: id, WaitSeconds: 5})
				return err
			}},
			{"Lease", func() error {
				_, err := m.Workers.Lease(ctx, &pb.LeaseRequest{SessionId: session, WaitSeconds: 5})
				return err
			}},
			{"Watch", func() error {
				s, err := watches.Watch(ctx, &pb.WatchRequest{})
				if err == nil {
					_, err = s.Recv()
				}
				return err
			}},
			{"Work", func() error {
				s, err := m.Workers.Work(ctx)
				if err == nil {
					_, err = s.Recv()
				}
				return err
			}},
		} {
			if s := status.Convert(beyond.call()); s.Code() != codes.ResourceExhausted || fault.Reason(s) != fault.ReasonWaiters {
				t.Fatalf("%s beyond the bound: %v", beyond.what, s)
			}
		}
		m.short("long ones", id)
		if got := m.Lease(&pb.LeaseRequest{SessionId: session}); len(got) != 0 { // a Lease request without a wait is short
			t.Errorf("leased %v", got)
		}
		cancel() // frees their slots
		m.Until("others may wait", func() bool {
			_, err := watches.WaitTask(m.Ctx(), &pb.WaitTaskRequest{Id: id, WaitSeconds: 0.001})
			return err == nil
		})
	})
}

// TestLongCallsAreLimitedOverHTTP checks the same limits for the gateway, whose requests share its in-process connections.
func TestLongCallsAreLimitedOverHTTP(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := start(t, withConcurrency(concurrencyLimits{streams: 2, longPerConn: 2, waiting: 3, longHTTP: 5, forwardedPerConn: 2}))
		id, session := m.Enqueue(rpctest.Some(1, "q")...)[0], m.Session("idle")
		ctx, cancel := context.WithCancel(m.Ctx())
		defer cancel()
		base := "http://" + m.Server.HTTPAddr()
		get := func(path string) *http.Response {
			req, err := http.NewRequestWithContext(ctx, http.MethodGet, base+path, nil)
			if err != nil {
				t.Error(err)
				return &http.Response{}
			}
			resp, err := m.HTTP.Do(req)
			if err != nil {
				return &http.Response{} // the test has ended
			}
			_ = resp.Body.Close()
			return resp
		}
		for range 3 {
			go get("/v1/tasks/" + id + ":wait?wait_seconds=60")
		}
		m.Until("three wait for a task", func() bool { return m.Metric("rowlock_task_waiters") == 3 })
		// The member's limit on waiters is reached, although the HTTP limit is not.
		if resp := get("/v1/tasks/" + id + ":wait?wait_seconds=60"); resp.StatusCode != http.StatusTooManyRequests || resp.Header.Get("Retry-After") == "" {
			t.Errorf("a fourth: %v", resp)
		}
		for range 2 {
			resp := m.Request(http.MethodGet, "/v1/events?heartbeat_seconds=1", "")
			if _, err := io.ReadFull(resp.Body, make([]byte, 8)); err != nil || resp.StatusCode != http.StatusOK {
				t.Fatalf("events: %d %v", resp.StatusCode, err)
			}
		}
		if resp := get("/v1/events"); resp.StatusCode != http.StatusTooManyRequests || !resp.Close {
			t.Errorf("a sixth long call: %v", resp)
		}
		if code, text := m.Call("POST", fmt.Sprintf("/v1/sessions/%d:lease", session), `{"wait_seconds": 60}`); code != http.StatusTooManyRequests {
			t.Errorf("a waiting Lease: %d %s", code, text)
		}
		if got := m.JSON("GET", "/v1/tasks/"+id, ""); !strings.Contains(got["task"].(map[string]any)["id"].(string), id) {
			t.Errorf("got %v", got)
		}
	})
}

// TestForwardedLongCallsDoNotBlockShortOnes checks that a follower can still forward short requests while long ones exceed the leader's
// limit for one connection.
func TestForwardedLongCallsDoNotBlockShortOnes(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group := startGroup(t, 2, withConcurrency(concurrencyLimits{streams: 2, longPerConn: 2, waiting: 100, longHTTP: 100, forwardedPerConn: 2}))
		lead, follower := group[0], group[1]
		id := follower.Enqueue(rpctest.Some(1, "q")...)[0]
		ctx, cancel := context.WithCancel(lead.Ctx())
		defer cancel()
		for range 5 {
			conn := rpctest.GRPC(t, follower.Network, follower.Server.APIAddr())
			go func() { // ends with the test
				_, _ = pb.NewWatchServiceClient(conn).WaitTask(ctx, &pb.WaitTaskRequest{Id: id, WaitSeconds: 60})
			}()
		}
		lead.Until("all wait at the leader", func() bool { return lead.Metric("rowlock_task_waiters") == 5 })
		follower.short("waiting ones at the leader", id)
	})
}

// A Lease request that is refused because too many are waiting leases no task, even if it has a request ID.
func TestRefusedLeaseTakesNoTask(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := start(t, withConcurrency(concurrencyLimits{streams: 100, longPerConn: 100, waiting: 1, longHTTP: 100, forwardedPerConn: 100}))
		waiting := m.LeaseLater(&pb.LeaseRequest{SessionId: m.Session("idle"), WaitSeconds: 60})
		m.Until("the first request waits", func() bool { return m.WorkService.Stats().Takers == 1 })
		m.Enqueue(rpctest.Some(1, "q")...)

		refused := &pb.LeaseRequest{SessionId: m.Session("q"), WaitSeconds: 60, RequestId: "refused"}
		if _, err := m.Workers.Lease(m.Ctx(), refused); status.Code(err) != codes.ResourceExhausted {
			t.Fatalf("got %v, want ResourceExhausted", err)
		}
		if got := m.Lease(&pb.LeaseRequest{SessionId: m.Session("q")}); len(got) != 1 {
			t.Errorf("another worker leased %d tasks, want 1", len(got))
		}

		m.Enqueue(rpctest.Some(1, "idle")...)
		<-waiting
	})
}

func TestCheckpointIsReturnedWhenNoMoreRequestsMayWait(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := start(t, withConcurrency(concurrencyLimits{streams: 100, longPerConn: 100, waiting: 1, longHTTP: 100, forwardedPerConn: 100}))
		id := m.Enqueue(rpctest.Some(1, "q")...)[0]
		l, ends := m.LeaseNext(m.Session("q")), m.WaitFor(&pb.WaitTaskRequest{Id: id, WaitSeconds: 60})
		m.ExpectCall("GET", "/v1/tasks/"+id+":wait?checkpoint=status", "", "too_many_waiters")
		m.SaveCheckpoint(l, "status", []byte("1"))
		m.ExpectCall("GET", "/v1/tasks/"+id+":wait?checkpoint=status", "", `"checkpoint_json":1`)
		m.CompleteWith(l, nil)
		<-ends
	})
}
