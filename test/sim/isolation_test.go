package sim_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/sim"
	"github.com/rowlock/rowlock/worker"
)

// die reports that the tasks have started, and lets the session expire.
func (u unary) die(started []*pb.LeasedTask) {
	u.t.Helper()
	req := &pb.ExchangeRequest{SessionId: u.id}
	for _, task := range started {
		req.Started = append(req.Started, task.GetToken())
	}
	if _, err := u.Exchange(u.t.Context(), req); err != nil {
		u.t.Fatal(err)
	}
	time.Sleep(31 * time.Second) // fixed wait: the caller runs in fake time
}

// TestOneKillIsolatesNoTask kills a worker twice. Only the second kill makes its tasks run one at a time.
func TestOneKillIsolatesNoTask(t *testing.T) {
	scenario(t, func(t *testing.T, c *sim.Cluster) {
		producer := c.Program("producer")
		var ids []string
		for range 12 {
			ids = append(ids, enqueue(t, producer))
		}
		var p *sim.Program
		for kills, want := range []int32{12, 12, 1} {
			if p != nil {
				p.Kill()
			}
			var running atomic.Int32
			p = c.Program(fmt.Sprint("worker", kills))
			p.Work(worker.Config{Concurrency: 16}, "job", func(ctx context.Context, _ *worker.RawTask) error {
				running.Add(1)
				<-ctx.Done()
				return nil
			})
			time.Sleep(time.Minute)
			if got := running.Load(); got != want {
				t.Fatalf("after %d kills, %d tasks run, want %d", kills, got, want)
			}
		}
		waiting := ids[slices.IndexFunc(ids, func(id string) bool { return stateOf(t, producer, id) == client.Pending })]
		why, err := pb.NewTaskServiceClient(producer.Conn()).ExplainTask(t.Context(), &pb.ExplainTaskRequest{Id: waiting})
		if err != nil || why.GetReasons()[0].GetCode() != "isolated" || strings.Contains(why.String(), "at capacity") {
			t.Errorf("got %v and %v, want isolation as the reason, and not capacity", why, err)
		}
		explains(t, producer, waiting, "it has had 2 worker deaths, and worker worker2 holds another")
	})
}

// TestBystandersOfACrashingTaskComplete runs long harmless tasks beside one that crashes each worker, before or after its start is reported.
func TestBystandersOfACrashingTaskComplete(t *testing.T) {
	for _, test := range []struct {
		maxDeaths        int
		killed, reported bool
	}{{2, false, true}, {2, false, false}, {3, false, true}, {3, false, false}, {3, true, true}, {3, true, false}} {
		t.Run(fmt.Sprintf("%+v", test), func(t *testing.T) {
			scenario(t, func(t *testing.T, c *sim.Cluster) {
				p, limit := c.Program("worker"), client.MaxWorkerDeaths(test.maxDeaths)
				bystanders := []string{enqueue(t, p, limit), enqueue(t, p, limit), enqueue(t, p, limit)}
				if test.killed {
					u := openUnary(t, p, 0)
					u.die(u.lease(0))
				}
				crashing := enqueue(t, p, limit)
				isCrashing := func(task *pb.LeasedTask) bool { return task.GetId() == crashing }
				for range 10 {
					u := openUnary(t, p, 0)
					tasks := u.lease(0)
					switch {
					case !slices.ContainsFunc(tasks, isCrashing):
						for _, task := range tasks {
							u.complete(task)
						}
					case test.reported:
						u.die(tasks)
					default:
						u.die(slices.DeleteFunc(tasks, isCrashing))
					}
				}
				for _, id := range bystanders {
					if got := stateOf(t, p, id); got != client.Completed {
						t.Errorf("bystander %s is %s, want it completed", id, got)
					}
				}
				if log := c.Log(); strings.Count(log, "quarantined a task") != 1 || !strings.Contains(log, `outcome" task=`+crashing+" queue=default") {
					t.Errorf("task %s is %s, want one log line that it was quarantined", crashing, stateOf(t, p, crashing))
				}
			})
		})
	}
}
