package sim_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/test/sim"
	"github.com/rowlock/rowlock/worker"
)

// zoneSize is the number of workers that a partition cuts off. It exceeds the limit on lost leases.
const zoneSize = 12

// pollInVain opens a long poll whose response the worker ignores.
func (u unary) pollInVain(exchange bool) {
	go func() {
		if exchange {
			_, _ = u.Exchange(u.t.Context(), &pb.ExchangeRequest{SessionId: u.id, MaxTasks: 1, WaitSeconds: 60, RequestId: "poll"})
			return
		}
		_, _ = u.Lease(u.t.Context(), &pb.LeaseRequest{SessionId: u.id, WaitSeconds: 60})
	}()
}

// runsAfter enqueues a task and calls fault. It checks that the task lost the given number of leases, and that a new worker completes it.
func runsAfter(t *testing.T, c *sim.Cluster, lost string, fault func()) {
	t.Helper()
	p := c.Program("producer")
	id := enqueue(t, p)
	fault()
	explains(t, p, id, "lost "+lost+",")
	p.Work(worker.Config{}, "job", succeed)
	finished(t, p, id)
}

// TestPartitionQuarantinesNoTask cuts off idle workers whose sessions expire one after another.
func TestPartitionQuarantinesNoTask(t *testing.T) {
	stream := func(_ *testing.T, p *sim.Program, _ int) { p.Work(worker.Config{}, "job", succeed) }
	poll := func(t *testing.T, p *sim.Program, i int) {
		openUnary(t, p, time.Duration(1+i%3)*time.Second).pollInVain(i%2 == 0)
	}
	for name, test := range map[string]struct {
		start    func(*testing.T, *sim.Program, int)
		failover bool
		lost     string
	}{
		"streams":            {start: stream, lost: "1 lease"},
		"polls":              {start: poll, lost: "1 lease"},
		"polls and failover": {start: poll, failover: true, lost: "2 leases"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			sim.Run(t, sim.Config{}, func(t *testing.T, c *sim.Cluster) {
				zone := c.Program("zone")
				for i := range zoneSize {
					test.start(t, zone, i)
					time.Sleep(100 * time.Millisecond)
				}
				c.Isolate(zone)
				runsAfter(t, c, test.lost, func() {
					time.Sleep(12 * time.Second)
					if test.failover {
						c.Leader().Kill()
					}
					time.Sleep(time.Minute)
				})
			})
		})
	}
}

// TestLeaseThatRacesWithAnExpiryIsExcused lets sessions expire faster than the leader commits, so a task is often leased to a session whose
// expiry is already due.
func TestLeaseThatRacesWithAnExpiryIsExcused(t *testing.T) {
	scenario(t, func(t *testing.T, c *sim.Cluster) {
		zone := c.Program("zone")
		for range 5 * zoneSize {
			zone.Work(worker.Config{}, "job", succeed)
		}
		c.Isolate(zone)
		for _, m := range c.Members {
			m.SetDiskDelay(70 * time.Millisecond)
		}
		runsAfter(t, c, "1 lease", func() { time.Sleep(time.Minute) })
	})
}

// TestAbandonedPollsQuarantineNoTask has workers that are back after a partition. They send heartbeats, while the leader still holds the
// polls that they gave up on.
func TestAbandonedPollsQuarantineNoTask(t *testing.T) {
	scenario(t, func(t *testing.T, c *sim.Cluster) {
		zone := c.Program("zone")
		var sessions []unary
		for i := range zoneSize {
			sessions = append(sessions, openUnary(t, zone, 0))
			sessions[i].pollInVain(false)
		}
		time.Sleep(time.Second)
		runsAfter(t, c, "1 lease", func() {
			for range 70 {
				time.Sleep(time.Second)
				for _, u := range sessions {
					if _, err := u.Heartbeat(t.Context(), &pb.HeartbeatRequest{SessionId: u.id}); err != nil {
						t.Fatal(err)
					}
				}
			}
		})
	})
}

// TestCrashesOfQuietPollersAreBounded has a task that crashes each worker before it reports the start. The worker restarts at once, so its
// next poll always arrives before the task is leased again.
func TestCrashesOfQuietPollersAreBounded(t *testing.T) {
	scenario(t, func(t *testing.T, c *sim.Cluster) {
		const workers = 3
		p, crashes := c.Program("workers"), make(chan struct{}, workers)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		start := func() {
			u := openUnary(t, p, time.Second)
			go func() {
				if got, _ := u.Lease(ctx, &pb.LeaseRequest{SessionId: u.id, WaitSeconds: 60}); len(got.GetTasks()) > 0 {
					crashes <- struct{}{}
				}
			}()
		}
		for range workers {
			start()
		}
		time.Sleep(10 * time.Second)
		id, runs := enqueue(t, p), 0
		for end := time.Now().Add(40 * time.Second); time.Now().Before(end); {
			select {
			case <-crashes:
				runs++
				start()
			case <-time.After(time.Second):
			}
		}
		if state := stateOf(t, p, id); state != client.DeadLetter || runs > 5*workers {
			t.Errorf("the task is %s after %d crashes, want a dead letter after at most %d", state, runs, 5*workers)
		}
		explains(t, p, id, fmt.Sprintf("was leased %d times without an outcome", task.MaxLostLeases(3)))
	})
}
