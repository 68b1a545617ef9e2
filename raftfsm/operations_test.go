package raftfsm

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/filter"
)

// failingWorker is a worker that permanently fails every task that it leases.
type failingWorker struct {
	g       *testCluster
	session uint64
}

func newFailingWorker(g *testCluster, queue string) *failingWorker {
	return &failingWorker{g: g, session: g.leader().openSession(g.t, queue)}
}

// work fails up to n tasks with the given error text, and returns their number.
func (f *failingWorker) work(n int, text string) int {
	leased := f.g.retry(&task.Lease{Session: f.session, Max: uint32(n)}).Leased
	finish := &task.Finish{}
	for _, l := range leased {
		finish.Outcomes = append(finish.Outcomes, task.Outcome{ID: l.ID, Token: l.Token, Kind: task.OutcomeFailPermanent, Data: []byte(text)})
	}
	if len(leased) > 0 {
		f.g.retry(finish)
	}
	return len(leased)
}

// deadLetters creates n dead letters with the given error text, and returns their IDs.
func (f *failingWorker) deadLetters(queue string, n int, text string) (ids []task.ID) {
	f.g.t.Helper()
	for left := n; left > 0; left -= 1000 {
		for _, item := range f.g.mustApply(enqueue(queue, min(left, 1000))).Items {
			ids = append(ids, item.ID)
		}
	}
	for done := 0; done < n; {
		done += f.work(1000, text)
	}
	return ids
}

func plan(p task.OperationPlan) *task.StartOperation {
	if p.States == nil {
		p.States = []task.State{task.DeadLetter}
	}
	return &task.StartOperation{Plan: p}
}

func (g *testCluster) operation(id task.ID) (op task.Operation) {
	g.leader().Inspect(func(state task.View) { op, _ = state.Operation(id) })
	return op
}

func (g *testCluster) ended(id task.ID) task.Operation {
	g.t.Helper()
	eventually.True(g.t, "the operation ends", func() bool { return g.operation(id).State.Ended() })
	return g.operation(id)
}

// TestOperationSurvivesFailover kills the leader during a bulk retry. Each matching dead letter must be retried exactly once. Later dead
// letters, and those retried by another request, must be left alone. A worker fails every retried task again, so a task's number of errors
// shows how often it ran.
func TestOperationSurvivesFailover(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := 20_000
		if !suite.Long() {
			n = 4_000
		}
		g := newCluster(t, 3, nil)
		f := newFailingWorker(g, "q")
		ids := f.deadLetters("q", n, "first")
		start := plan(task.OperationPlan{Action: task.OperationRetry, Queue: "q", Filter: `error == "first"`, Rate: uint32(n / 10)})
		op := g.mustApply(&task.Request{ID: "one", Command: start}).Items[0].ID
		again := g.mustApply(&task.Request{ID: "one", Command: start}).Items[0].ID
		if again != op {
			t.Errorf("a repeated start began operation %s beside %s", again, op)
		}
		late := f.deadLetters("q", 50, "first")
		between := ids[n-200:]
		g.mustApply(&task.Request{ID: "two", Command: &task.Retry{IDs: between}})

		stop := make(chan struct{})
		var wg sync.WaitGroup
		wg.Go(func() {
			for ended := false; ; {
				if f.work(1000, "second") == 0 && ended {
					return
				}
				select {
				case <-stop:
					ended = true
				case <-time.After(100 * time.Millisecond):
				}
			}
		})
		eventually.True(t, "a part is done", func() bool { return g.operation(op).Changed > uint64(n/10) })
		if x := g.operation(op); x.State.Ended() {
			t.Fatalf("the operation ended before the leader was killed: %+v", x)
		}
		old := g.leader()
		old.network.Close() // disconnect the leader
		g.successor(old)
		old.close(t)
		x := g.ended(op)
		close(stop)
		wg.Wait()
		if x.State != task.OperationDone || x.Changed != uint64(n-len(between)) || x.Failed != 0 || x.Matched != x.Changed+x.Skipped {
			t.Errorf("%+v", x)
		}
		err := g.leader().Read(t.Context(), false, func(v *View) error {
			for i, id := range append(ids, late...) {
				want := 2
				if i >= n {
					want = 1
				}
				got, _, err := v.Task(id)
				if err != nil {
					return err
				}
				if got.State != task.DeadLetter || len(got.Errors) != want {
					return fmt.Errorf("task %d of %d is %s with %d errors, want %d", i, n, got.State, len(got.Errors), want)
				}
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
		g.converge()
	})
}

// TestOperationResumesAfterRestart checks that a new leader resumes an unfinished operation without any other activity.
func TestOperationResumesAfterRestart(t *testing.T) {
	simulateCluster(t, 1, nil, func(t *testing.T, g *testCluster) {
		f := newFailingWorker(g, "q")
		f.deadLetters("q", 300, "down")
		g.mustApply(&task.CloseSession{Session: f.session}) // leave no timer that would cause an entry
		op := g.mustApply(plan(task.OperationPlan{Action: task.OperationDelete, Rate: 50})).Items[0].ID
		g.restartAll()
		if g.operation(op).State.Ended() {
			t.Fatal("the operation ended before the restart")
		}
		if x := g.ended(op); x.State != task.OperationDone || x.Changed != 300 {
			t.Errorf("%+v", x)
		}
	})
}

// TestOperationCanary checks that an operation retries one task first, and stops if that task fails again. If it succeeds, the operation
// continues in stages.
func TestOperationCanary(t *testing.T) {
	simulateCluster(t, 1, nil, func(t *testing.T, g *testCluster) {
		f := newFailingWorker(g, "q")
		f.deadLetters("q", 500, "down")
		op := g.mustApply(plan(task.OperationPlan{
			Action: task.OperationRetry, Queue: "q", Expected: 500, CanaryWait: time.Hour.Microseconds(), CanaryFailures: 100,
		})).Items[0].ID
		eventually.True(t, "the wait begins", func() bool { return g.operation(op).State == task.OperationWaiting })
		if x := g.operation(op); x.Changed != 1 {
			t.Errorf("%+v", x)
		}
		f.work(10, "still down")
		if x := g.ended(op); x.State != task.OperationStopped || x.Changed != 1 || x.CanaryFailed != 1 || x.CanaryTasks != 1 {
			t.Errorf("%+v", x)
		}

		op = g.mustApply(plan(task.OperationPlan{
			Action: task.OperationRetry, Queue: "q", Expected: 500, CanaryWait: time.Hour.Microseconds(), CanaryFailures: 100,
		})).Items[0].ID
		for _, want := range []int{1, 5, 494} { // one task, one percent, the rest
			eventually.True(t, "the stage's tasks are retried", func() bool {
				n := 0
				g.leader().Inspect(func(state task.View) {
					q, _ := state.Queue("q")
					n = int(q.Live[task.Pending])
				})
				return n == want
			})
			leased := g.mustApply(&task.Lease{Session: f.session, Max: 1000}).Leased
			finish := &task.Finish{}
			for _, l := range leased {
				finish.Outcomes = append(finish.Outcomes, task.Outcome{ID: l.ID, Token: l.Token})
			}
			g.mustApply(finish)
		}
		if x := g.ended(op); x.State != task.OperationDone || x.Changed != 500 {
			t.Errorf("%+v", x)
		}
	})
}

// TestOperationEndStates checks how an operation ends if it is aborted, has an invalid filter, matches no task or matches some tasks.
func TestOperationEndStates(t *testing.T) {
	simulateCluster(t, 1, nil, func(t *testing.T, g *testCluster) {
		newFailingWorker(g, "q").deadLetters("q", 300, "down")
		slow := g.mustApply(plan(task.OperationPlan{Action: task.OperationRetry, Rate: 1})).Items[0].ID
		g.mustApply(&task.AbortOperation{ID: slow})
		aborted := g.operation(slow)
		if aborted.State != task.OperationAborted || aborted.Changed > 2 {
			t.Errorf("%+v", aborted)
		}
		bad := g.mustApply(plan(task.OperationPlan{Action: task.OperationRetry, Filter: "no_such_field == 1"})).Items[0].ID
		if x := g.ended(bad); x.State != task.OperationStopped || !strings.Contains(x.Why, "no_such_field") {
			t.Errorf("%+v", x)
		}
		none := g.mustApply(plan(task.OperationPlan{Action: task.OperationDelete, Queue: "elsewhere"})).Items[0].ID
		if x := g.ended(none); x.State != task.OperationDone || x.Visited != 0 {
			t.Errorf("%+v", x)
		}
		some := g.mustApply(plan(task.OperationPlan{Action: task.OperationDelete, Filter: `payload_bytes > 10`})).Items[0].ID
		if x := g.ended(some); x.State != task.OperationDone || x.Changed != 200 || x.Visited != 300-aborted.Changed {
			t.Errorf("%+v", x)
		}
	})
}

// TestOperationOnHistory checks that an operation deletes matching finished tasks in memory and on disk, but not tasks that do not match or
// were created later.
func TestOperationOnHistory(t *testing.T) {
	simulateCluster(t, 1, nil, func(t *testing.T, g *testCluster) {
		cancelAll := func(queue string, n int) {
			c := &task.Cancel{}
			for _, item := range g.mustApply(enqueue(queue, n)).Items {
				c.IDs = append(c.IDs, item.ID)
			}
			g.mustApply(c)
		}
		cancelAll("q", 700)
		cancelAll("r", 10)
		eventually.True(t, "a checkpoint", func() bool { return g.leader().store.Position().Index >= g.leader().replica.at().Index })
		cancelAll("q", 700)
		op := g.mustApply(plan(task.OperationPlan{
			Action: task.OperationDelete, Queue: "q", States: []task.State{task.Cancelled}, Filter: `payload_bytes == 9`, // payload 0 to payload 9
		})).Items[0].ID
		cancelAll("q", 10)
		if x := g.ended(op); x.State != task.OperationDone || x.Changed != 20 || x.Matched != 20 {
			t.Errorf("%+v", x)
		}
		left := 0
		scan := Scan{States: []task.State{task.Cancelled}}
		for !scan.End {
			tasks, err := scan.Next(t.Context(), g.leader().reader(t), 1000)
			if err != nil {
				t.Fatal(err)
			}
			left += len(tasks)
		}
		if left != 1420-20 {
			t.Errorf("%d finished tasks are left", left)
		}
		for where, want := range map[string]uint64{"": 1400, `queue == "r"`: 10, `state == "completed"`: 0, `payload_bytes == 10`: 180} {
			f, err := filter.Compile(where)
			if err != nil {
				t.Fatal(err)
			}
			found := uint64(0)
			for scan := (Scan{States: []task.State{task.Cancelled}, Filter: f}); !scan.End; {
				n, err := scan.Count(t.Context(), g.leader().reader(t))
				if err != nil {
					t.Fatal(err)
				}
				found += n
				if scan.End && scan.Visited != 1400 {
					t.Errorf("%q: visited %d tasks, want 1400", where, scan.Visited)
				}
			}
			if found != want {
				t.Errorf("%q: counted %d, want %d", where, found, want)
			}
		}
	})
}

// TestOperationTakesDependentsFirst cancels a parent and its children in several steps. No child may become a dead letter because its
// parent was removed first.
func TestOperationTakesDependentsFirst(t *testing.T) {
	const n = task.MaxOperationStep + 500
	for _, action := range []task.OperationAction{task.OperationCancel, task.OperationDelete} {
		t.Run(action.String(), simulated(func(t *testing.T) {
			g := newCluster(t, 1, nil)
			g.mustApply(&task.RaiseFeatureLevel{Level: task.LevelCorrected})
			parent := g.mustApply(&task.Enqueue{Tasks: []task.NewTask{{Queue: "q"}}}).Items[0].ID
			children := &task.Enqueue{Tasks: make([]task.NewTask, n)}
			for i := range children.Tasks {
				children.Tasks[i] = task.NewTask{Queue: "q", DependsOn: []task.ID{parent}}
			}
			g.mustApply(children)
			x := g.ended(g.mustApply(plan(task.OperationPlan{Action: action, Queue: "q", States: []task.State{task.Blocked, task.Pending}})).Items[0].ID)
			if x.State != task.OperationDone || x.Changed != n+1 || x.Visited != n+1 {
				t.Errorf("%+v", x)
			}
			g.leader().Inspect(func(state task.View) {
				if left := state.LiveTasks(); left != 0 {
					t.Errorf("got %d tasks are left, want 0", left)
				}
			})
		}))
	}
}
