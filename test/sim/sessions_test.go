package sim_test

import (
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/sim"
)

// unary is a session of a worker that uses unary requests and never reports a start.
type unary struct {
	pb.WorkerServiceClient
	t  *testing.T
	id uint64
}

func openUnary(t *testing.T, p *sim.Program, ttl time.Duration) unary {
	t.Helper()
	api := pb.NewWorkerServiceClient(p.Conn())
	opened, err := api.OpenSession(t.Context(), &pb.OpenSessionRequest{
		Worker: &pb.WorkerInfo{WorkerId: "unary", Queues: []*pb.QueueWeight{{Queue: "default"}}}, TtlSeconds: ttl.Seconds(),
	})
	if err != nil {
		t.Fatal(err)
	}
	return unary{api, t, opened.GetSessionId()}
}

func (u unary) lease(wait time.Duration) []*pb.LeasedTask {
	u.t.Helper()
	leased, err := u.Lease(u.t.Context(), &pb.LeaseRequest{SessionId: u.id, MaxTasks: 10, WaitSeconds: wait.Seconds()})
	if err != nil {
		u.t.Fatal(err)
	}
	return leased.GetTasks()
}

func (u unary) complete(task *pb.LeasedTask) {
	u.t.Helper()
	if _, err := u.Complete(u.t.Context(), &pb.CompleteRequest{TaskId: task.GetId(), Token: task.GetToken()}); err != nil {
		u.t.Fatal(err)
	}
}

func stateOf(t *testing.T, p *sim.Program, id string) client.State {
	t.Helper()
	task, err := p.Get(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	return task.State
}

func explains(t *testing.T, p *sim.Program, id, text string) {
	t.Helper()
	why, err := pb.NewTaskServiceClient(p.Conn()).ExplainTask(t.Context(), &pb.ExplainTaskRequest{Id: id})
	if err != nil || !strings.Contains(why.String(), text) {
		t.Errorf("got %v and %v, want an explanation with %q", why, err, text)
	}
}

// TestUnreportedCrashesAreBounded leases all tasks at once, and dies if the crashing one is among them. The leader dies too.
func TestUnreportedCrashesAreBounded(t *testing.T) {
	scenario(t, func(t *testing.T, c *sim.Cluster) {
		p := c.Program("worker")
		before, crashing, after := enqueue(t, p, client.MaxWorkerDeaths(1)), enqueue(t, p), enqueue(t, p, client.MaxWorkerDeaths(1))
		crashes := 0
		for crashes < 10 && stateOf(t, p, crashing) != client.DeadLetter {
			u := openUnary(t, p, 0)
			tasks := u.lease(0)
			for len(tasks) == 1 && tasks[0].GetId() != crashing {
				u.complete(tasks[0])
				tasks = u.lease(0)
			}
			leader := c.Leader()
			leader.Kill()
			time.Sleep(time.Minute)
			leader.Start()
			if crashes++; crashes == 2 {
				explains(t, p, crashing, "lost 2 leases")
			}
		}
		if crashes != 5 {
			t.Errorf("got %d crashes, want 5", crashes)
		}
		explains(t, p, crashing, "was leased 5 times without an outcome")
		u := openUnary(t, p, 0)
		for tasks := u.lease(0); len(tasks) > 0; tasks = u.lease(0) {
			u.complete(tasks[0])
		}
		finished(t, p, before)
		finished(t, p, after)
	})
}

// TestDroppedOutcomesAreBounded keeps the session alive, with heartbeats that omit the lease or with polls alone.
func TestDroppedOutcomesAreBounded(t *testing.T) {
	for name, beats := range map[string]bool{"heartbeats": true, "polls": false} {
		t.Run(name, func(t *testing.T) {
			scenario(t, func(t *testing.T, c *sim.Cluster) {
				p := c.Program("worker")
				id, u, runs := enqueue(t, p), openUnary(t, p, 0), 0
				for end := time.Now().Add(40 * time.Minute); time.Now().Before(end) && stateOf(t, p, id) != client.DeadLetter; {
					runs += len(u.lease(20 * time.Second))
					if !beats {
						continue
					}
					if _, err := u.Heartbeat(t.Context(), &pb.HeartbeatRequest{SessionId: u.id}); err != nil {
						t.Fatal(err)
					}
				}
				if state := stateOf(t, p, id); runs != 5 || state != client.DeadLetter {
					t.Errorf("got %d runs and the state %s, want 5 and a dead letter", runs, state)
				}
			})
		})
	}
}

// TestOnlyConsecutiveLostLeasesCount has a task that outlives many workers, and snoozes in between.
func TestOnlyConsecutiveLostLeasesCount(t *testing.T) {
	scenario(t, func(t *testing.T, c *sim.Cluster) {
		p := c.Program("worker")
		id := enqueue(t, p)
		for range 6 {
			openUnary(t, p, 2*time.Second).lease(10 * time.Second)
			u := openUnary(t, p, 0)
			tasks := u.lease(10 * time.Second)
			if len(tasks) != 1 {
				t.Fatalf("the task is %s, want it to be leased again", stateOf(t, p, id))
			}
			if _, err := u.Snooze(t.Context(), &pb.SnoozeRequest{TaskId: id, Token: tasks[0].GetToken(), DelaySeconds: 1}); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestEveryRequestRenewsASession(t *testing.T) {
	scenario(t, func(t *testing.T, c *sim.Cluster) {
		p := c.Program("worker")
		u := openUnary(t, p, 0)
		u.lease(time.Minute)
		time.Sleep(29 * time.Second)
		enqueue(t, p)
		enqueue(t, p)
		last := enqueue(t, p)
		for _, task := range u.lease(0)[:2] {
			time.Sleep(29 * time.Second)
			u.complete(task)
		}
		between(t, "the session expired", c.Await("the session expires", func() bool { return stateOf(t, p, last) == client.Pending }), 29*time.Second, 31*time.Second)
	})
}

func TestSessionKeepsItsOwnTTLThroughFailovers(t *testing.T) {
	scenario(t, func(t *testing.T, c *sim.Cluster) {
		p := c.Program("worker")
		enqueue(t, p)
		abandoned, u := enqueue(t, p), openUnary(t, p, 5*time.Minute)
		tasks := u.lease(0)
		for range 3 {
			leader := c.Leader()
			leader.Kill()
			time.Sleep(10 * time.Second)
			leader.Start()
			time.Sleep(85 * time.Second)
		}
		u.complete(tasks[0])
		time.Sleep(299 * time.Second)
		if state := stateOf(t, p, abandoned); state != client.Running {
			t.Errorf("the other task is %s within the TTL", state)
		}
		c.Await("the session expires", func() bool { return stateOf(t, p, abandoned) == client.Pending })

		_, err := u.OpenSession(t.Context(), &pb.OpenSessionRequest{
			Worker: &pb.WorkerInfo{WorkerId: "unary", Queues: []*pb.QueueWeight{{Queue: "default"}}}, TtlSeconds: 86401,
		})
		if err == nil || !strings.Contains(err.Error(), "1 to 86400") {
			t.Errorf("got %v, want an error with the limit", err)
		}
	})
}
