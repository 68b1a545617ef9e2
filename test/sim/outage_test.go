package sim_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/server"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/sim"
	"github.com/rowlock/rowlock/worker"
)

// outage stops every member for a minute, which is twice the default session TTL.
func outage(c *sim.Cluster) {
	for _, m := range c.Members {
		m.Kill()
	}
	time.Sleep(time.Minute) // fixed wait: the caller runs in fake time
	for _, m := range c.Members {
		m.Start()
	}
}

// describe returns a task's state and worker deaths.
func describe(t *testing.T, p *sim.Program, id string) (state, lastError string) {
	t.Helper()
	task, err := p.Get(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	if n := len(task.Errors); n > 0 {
		lastError = task.Errors[n-1].Message
	}
	return fmt.Sprintf("%s with %d deaths", task.State, task.WorkerDeaths), lastError
}

// TestServerOutage has a worker with one running and one prefetched task when the servers fail. A second worker starts afterwards.
func TestServerOutage(t *testing.T) {
	const dead, completed = "dead_letter with 1 deaths", "completed with 0 deaths"
	const reported, expired = "lost contact with the servers", "stopped answering"
	stops := func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
	type fault func(c *sim.Cluster, p *sim.Program, stop func())
	resumes := func(c *sim.Cluster, _ *sim.Program, _ func()) { outage(c) }
	for name, test := range map[string]struct {
		members, maxDeaths int // 1 by default
		configure          func(*server.Config)
		handler            func(context.Context) error // the first run; stops by default
		fault              fault                       // resumes by default
		want, why          string
		repeats            bool
	}{
		"the session resumes":        {want: dead, why: reported},
		"under one of three members": {members: 3, want: dead, why: reported},
		"the handler stops after the session has resumed": {want: dead, why: reported, handler: func(ctx context.Context) error {
			defer time.Sleep(time.Minute)
			return stops(ctx)
		}},
		"the handler snoozes": {want: dead, why: reported, handler: func(ctx context.Context) error {
			<-ctx.Done()
			return worker.Snooze(time.Second)
		}},
		"the session expires": {want: dead, why: expired, fault: func(c *sim.Cluster, p *sim.Program, _ func()) {
			defer c.Isolate(p)()
			outage(c)
			time.Sleep(time.Minute)
		}},
		"the worker stops meanwhile": {want: dead, why: expired, fault: func(c *sim.Cluster, _ *sim.Program, stop func()) {
			time.AfterFunc(40*time.Second, stop)
			outage(c)
		}},
		"the worker dies meanwhile": {want: dead, why: expired, fault: func(c *sim.Cluster, p *sim.Program, _ func()) {
			time.AfterFunc(time.Second, p.Kill)
			outage(c)
		}},
		"the handler completes anyway": {want: completed, handler: func(ctx context.Context) error { <-ctx.Done(); return nil }},
		"the session TTL outlasts it": {
			want: completed, configure: func(c *server.Config) { c.Node.SessionTTL = 100 * time.Second },
			handler: func(ctx context.Context) error { time.Sleep(2 * time.Minute); return ctx.Err() },
		},
		"the task allows two deaths": {maxDeaths: 2, want: completed, repeats: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			config := sim.Config{Members: max(test.members, 1)}
			if test.configure != nil {
				config.Configure = func(_ *sim.Member, c *server.Config) { test.configure(c) }
			}
			if test.handler == nil {
				test.handler = stops
			}
			if test.fault == nil {
				test.fault = resumes
			}
			sim.Run(t, config, func(t *testing.T, c *sim.Cluster) {
				time.Sleep(10 * time.Second) // the feature level rises
				producer, p, limit := c.Program("producer"), c.Program("worker"), client.MaxWorkerDeaths(max(test.maxDeaths, 1))
				running, prefetched := enqueue(t, producer, limit), enqueue(t, producer, limit)
				var starts atomic.Int32
				handler := func(ctx context.Context, task *worker.RawTask) error {
					if task.ID == running && starts.Add(1) == 1 {
						return test.handler(ctx)
					}
					return nil
				}
				_, stop := p.StartWorker(worker.Config{Concurrency: 1, Prefetch: new(1)}, "job", handler)
				c.Await("the first task starts", func() bool { return starts.Load() == 1 })
				if state := stateOf(t, producer, prefetched); state != client.Running {
					t.Fatalf("the second task is %s, want it prefetched", state)
				}
				test.fault(c, p, stop)
				c.Program("second").Work(worker.Config{}, "job", handler)
				time.Sleep(70 * time.Second)
				if got, why := describe(t, producer, running); got != test.want || !strings.Contains(why, test.why) || starts.Load() > 1 != test.repeats {
					t.Errorf("got %s (%q) after %d starts, want %s (%q) and repeats: %t", got, why, starts.Load(), test.want, test.why, test.repeats)
				}
				if got, _ := describe(t, producer, prefetched); got != completed {
					t.Errorf("the task that had not started: got %s, want %s", got, completed)
				}
			})
		})
	}
}

// TestServerOutageWithUnaryRequests reports starts without a stream. One worker returns and releases its task.
func TestServerOutageWithUnaryRequests(t *testing.T) {
	t.Parallel()
	sim.Run(t, sim.Config{Members: 1}, func(t *testing.T, c *sim.Cluster) {
		time.Sleep(10 * time.Second) // the feature level rises
		p := c.Program("worker")
		must := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		lease := func(maxDeaths int) (unary, *pb.LeasedTask) {
			enqueue(t, p, client.MaxWorkerDeaths(maxDeaths))
			u := openUnary(t, p, 0)
			return u, u.lease(0)[0]
		}
		start := func(u unary, task *pb.LeasedTask) (unary, *pb.LeasedTask) {
			must(u.Exchange(t.Context(), &pb.ExchangeRequest{SessionId: u.id, Started: []uint64{task.GetToken()}}))
			return u, task
		}
		_, exchanged := start(lease(1))
		_, other := start(lease(2))
		returning, released := start(lease(1))
		_, unstarted := lease(1)
		u, listed := lease(1)
		must(u.Heartbeat(t.Context(), &pb.HeartbeatRequest{
			SessionId: u.id, Held: []*pb.HeldLease{{TaskId: listed.GetId(), Token: listed.GetToken(), Started: true}},
		}))
		outage(c)
		c.Leader()
		must(returning.Release(t.Context(), &pb.ReleaseRequest{TaskId: released.GetId(), Token: released.GetToken()}))
		time.Sleep(time.Minute)
		const dead, pending = "dead_letter with 1 deaths", "pending with 0 deaths"
		for task, want := range map[*pb.LeasedTask]string{exchanged: dead, listed: dead, other: pending, released: dead, unstarted: pending} {
			if got, _ := describe(t, p, task.GetId()); got != want {
				t.Errorf("task %s: got %s, want %s", task.GetId(), got, want)
			}
		}
	})
}
