package work_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// fleet is a set of workers of queue q that use the same transport.
type fleet struct {
	*rpctest.Member
	transport string
	delay     float64 // of each task, in seconds
	running   context.Context
	group     sync.WaitGroup
}

// conduct returns a worker's immediate outcome of a task, or nil if the worker keeps the lease.
type conduct func(*pb.LeasedTask) *pb.Outcome

func keepsAll(*pb.LeasedTask) *pb.Outcome { return nil }

func completesShort(l *pb.LeasedTask) *pb.Outcome {
	if l.GetKind() == "short" {
		return rpctest.Completed(l, "")
	}
	return nil
}

func failsAll(l *pb.LeasedTask) *pb.Outcome {
	return &pb.Outcome{TaskId: l.GetId(), Token: l.GetToken(), Result: &pb.Outcome_Failed{Failed: &pb.Failure{Message: "broken", Permanent: true}}}
}

// eachFleet runs a test for each transport, with tasks that are pending at once and with tasks that come due.
func eachFleet(t *testing.T, test func(*fleet)) {
	for _, transport := range []string{"stream", "exchange", "lease"} {
		for _, delay := range []float64{0, 0.02} {
			t.Run(fmt.Sprint(transport, " after ", delay), func(t *testing.T) {
				rpctest.Simulate(t, func(t *testing.T) {
					m := servertest.Start(t, rpctest.WithTTL(5*time.Minute)) // the workers send no heartbeats
					running, stop := context.WithCancel(m.Life)
					f := &fleet{Member: m, transport: transport, delay: delay, running: running}
					defer f.group.Wait()
					defer stop()
					test(f)
					if n := m.LateWakeups(); n != 0 {
						t.Errorf("%v late wake-ups, want 0", n)
					}
				})
			})
		}
	}
}

// join starts a worker, and returns the number of tasks that it has received.
func (f *fleet) join(respond conduct) *atomic.Int64 { return f.joinAs(rpctest.Hello("q"), respond) }

func (f *fleet) joinAs(h *pb.Hello, respond conduct) *atomic.Int64 {
	exchange := f.open(h)
	received := new(atomic.Int64)
	f.group.Go(func() {
		var outcomes []*pb.Outcome
		for {
			tasks, err := exchange(outcomes)
			if err != nil {
				if f.running.Err() == nil {
					f.T.Error(err)
				}
				return
			}
			received.Add(int64(len(tasks)))
			outcomes = nil
			for _, l := range tasks {
				if o := respond(l); o != nil {
					outcomes = append(outcomes, o)
				}
			}
		}
	})
	time.Sleep(100 * time.Millisecond) // fixed wait: fake time, in which the worker asks for tasks
	return received
}

// open opens a session, and returns a function that reports outcomes and waits for tasks.
func (f *fleet) open(h *pb.Hello) func([]*pb.Outcome) ([]*pb.LeasedTask, error) {
	const capacity = 64
	if f.transport == "stream" {
		w := f.WorkUntil(f.running, h, capacity)
		return func(outcomes []*pb.Outcome) ([]*pb.LeasedTask, error) {
			if len(outcomes) > 0 {
				w.Stream.Send(&pb.WorkRequest{Outcomes: outcomes})
			}
			resp, err := w.Stream.Recv()
			return resp.GetTasks(), err
		}
	}
	opened, err := f.Workers.OpenSession(f.running, &pb.OpenSessionRequest{Worker: h.GetWorker()})
	f.Check(err)
	session := opened.GetSessionId()
	if f.transport == "exchange" {
		return func(outcomes []*pb.Outcome) ([]*pb.LeasedTask, error) {
			resp, err := f.Workers.Exchange(f.running, &pb.ExchangeRequest{SessionId: session, Outcomes: outcomes, MaxTasks: capacity, WaitSeconds: 20})
			return resp.GetTasks(), err
		}
	}
	return func(outcomes []*pb.Outcome) ([]*pb.LeasedTask, error) {
		for _, o := range outcomes {
			if o.GetFailed() != nil {
				f.Workers.Fail(f.running, &pb.FailRequest{TaskId: o.GetTaskId(), Token: o.GetToken(), Failure: o.GetFailed()})
			} else if o.GetSuspended() != nil {
				f.Steps().Suspend(f.running, &pb.SuspendRequest{TaskId: o.GetTaskId(), Token: o.GetToken(), Suspension: o.GetSuspended()})
			} else {
				f.Workers.Complete(f.running, &pb.CompleteRequest{TaskId: o.GetTaskId(), Token: o.GetToken()})
			}
		}
		resp, err := f.Workers.Lease(f.running, &pb.LeaseRequest{SessionId: session, MaxTasks: capacity, WaitSeconds: 20})
		return resp.GetTasks(), err
	}
}

func (f *fleet) together(n int, task *pb.NewTask) {
	task.Queue = "q"
	task.DelaySeconds = f.delay
	f.Enqueue(slices.Repeat([]*pb.NewTask{task}, n)...)
	time.Sleep(100 * time.Millisecond) // fixed wait: fake time, in which tasks come due and workers respond
}

func (f *fleet) oneByOne(n int, task *pb.NewTask) {
	for range n {
		f.together(1, task)
	}
}

func (f *fleet) expect(worker string, received *atomic.Int64, want int64) {
	f.T.Helper()
	if got := received.Load(); got != want {
		f.T.Errorf("the %s worker received %d tasks, want %d", worker, got, want)
	}
}

func TestBalanceAlternatingTasks(t *testing.T) {
	eachFleet(t, func(f *fleet) {
		f.join(completesShort)
		f.join(completesShort)
		for range 10 {
			f.together(1, &pb.NewTask{Kind: "long"})
			f.together(1, &pb.NewTask{Kind: "short"})
		}
		list, err := f.Workers.ListWorkers(f.Ctx(), &pb.ListWorkersRequest{})
		f.Check(err)
		if n := list.GetWorkers()[0].GetRunning(); n != 5 {
			f.T.Errorf("one of two workers runs %d of 10 long tasks", n)
		}
	})
}

func TestBalanceAfterScaleOut(t *testing.T) {
	eachFleet(t, func(f *fleet) {
		f.join(keepsAll)
		f.together(8, &pb.NewTask{})
		added := f.join(keepsAll)
		f.oneByOne(4, &pb.NewTask{})
		f.expect("new", added, 4)
		f.together(8, &pb.NewTask{})
		f.expect("new", added, 10)
	})
}

func TestBalanceOfBurst(t *testing.T) {
	eachFleet(t, func(f *fleet) {
		var workers []*atomic.Int64
		for range 4 {
			workers = append(workers, f.join(keepsAll))
		}
		f.together(8, &pb.NewTask{})
		for _, received := range workers {
			f.expect("idle", received, 2)
		}
	})
}

func TestBalanceGivesFailingWorkerOnlyItsTurns(t *testing.T) {
	eachFleet(t, func(f *fleet) {
		var repaired atomic.Bool
		failing := f.join(func(l *pb.LeasedTask) *pb.Outcome {
			if repaired.Load() {
				return rpctest.Completed(l, "")
			}
			return failsAll(l)
		})
		f.join(keepsAll)
		f.join(keepsAll)
		f.oneByOne(12, &pb.NewTask{})
		f.expect("failing", failing, 4)

		repaired.Store(true)
		time.Sleep(55 * time.Second) // fixed wait: fake time
		f.oneByOne(6, &pb.NewTask{})
		f.expect("recently failing", failing, 4+2)

		time.Sleep(7 * time.Second) // fixed wait: fake time, in which the minute ends
		f.oneByOne(6, &pb.NewTask{})
		f.expect("repaired", failing, 4+2+4)
	})
}

// sleepAfter records some steps and a sleep, and returns the outcome that waits for the sleep.
func (f *fleet) sleepAfter(l *pb.LeasedTask, steps ...*pb.JournalWrite) *pb.Outcome {
	sleep := &pb.JournalWrite{Kind: pb.JournalEntry_sleep, Name: "call (retry)", Seconds: 3600}
	f.Record(l, append([]*pb.JournalWrite{sleep}, steps...)...)
	result := &pb.Outcome_Suspended{Suspended: &pb.Suspension{Entries: []uint32{1}}}
	return &pb.Outcome{TaskId: l.GetId(), Token: l.GetToken(), Result: result}
}

// A new worker joins a busy one. Its first task goes wrong, and it completes the others.
func TestBalanceRemembersFailureAfterCompletions(t *testing.T) {
	failedStep := func(attempt uint32) *pb.JournalWrite {
		return &pb.JournalWrite{Kind: pb.JournalEntry_step, Name: "call", Error: "refused", Attempt: attempt, Run: true}
	}
	failures := map[string]func(*fleet, *pb.LeasedTask) *pb.Outcome{
		"task":    func(_ *fleet, l *pb.LeasedTask) *pb.Outcome { return failsAll(l) },
		"timeout": func(*fleet, *pb.LeasedTask) *pb.Outcome { return nil },
		"retried step": func(f *fleet, l *pb.LeasedTask) *pb.Outcome {
			return f.sleepAfter(l, failedStep(1))
		},
		"caught step": func(f *fleet, l *pb.LeasedTask) *pb.Outcome {
			f.Record(l, failedStep(0))
			return rpctest.Completed(l, "")
		},
	}
	for name, fail := range failures {
		t.Run(name, func(t *testing.T) {
			eachFleet(t, func(f *fleet) {
				f.join(keepsAll)
				f.together(4, &pb.NewTask{})
				broken := f.join(func(l *pb.LeasedTask) *pb.Outcome {
					if l.GetKind() == "sync" {
						return fail(f, l)
					}
					return rpctest.Completed(l, "")
				})
				f.together(1, &pb.NewTask{Kind: "sync", TimeoutSeconds: 0.03, Backoff: &pb.Backoff{DelaysSeconds: []float64{3600}}})
				f.oneByOne(10, &pb.NewTask{})
				f.expect("broken", broken, 1+5)
			})
		})
	}
}

func TestBalanceRemembersLastOutcomeBeyondAMinute(t *testing.T) {
	eachFleet(t, func(f *fleet) {
		f.join(keepsAll)
		f.together(4, &pb.NewTask{})
		failing := f.join(failsAll)
		f.together(1, &pb.NewTask{})
		for range 2 {
			time.Sleep(62 * time.Second) // fixed wait: fake time, as between retries
			f.together(1, &pb.NewTask{})
		}
		f.expect("failing", failing, 1+1)
	})
}

func TestBalanceDoesNotCountSleepAsFailure(t *testing.T) {
	eachFleet(t, func(f *fleet) {
		f.join(keepsAll)
		f.together(4, &pb.NewTask{})
		added := f.join(func(l *pb.LeasedTask) *pb.Outcome { return f.sleepAfter(l) })
		f.oneByOne(6, &pb.NewTask{})
		f.expect("new", added, 6)
	})
}

// A worker that polls must not gain turns by leaving and rejoining the wait list.
func TestBalanceBesideStream(t *testing.T) {
	eachFleet(t, func(f *fleet) {
		f.Work(rpctest.Hello("q"), 64)
		failing := f.join(failsAll)
		f.oneByOne(10, &pb.NewTask{})
		f.expect("failing", failing, 5)
	})
}

func TestBalanceUnderRateLimit(t *testing.T) {
	eachFleet(t, func(f *fleet) {
		f.SetQueue("q", &pb.QueueSettings{Rate: &pb.Rate{Tasks: 10, Burst: 1}})
		failing := f.join(failsAll)
		healthy := f.join(keepsAll)
		f.together(12, &pb.NewTask{})
		f.Until("all tasks are leased", func() bool { return failing.Load()+healthy.Load() == 12 })
		f.expect("failing", failing, 6)
	})
}

func TestBalanceAvoidsFrozenWorker(t *testing.T) {
	eachFleet(t, func(f *fleet) {
		frozen := f.join(keepsAll)
		f.join(completesShort)
		f.oneByOne(10, &pb.NewTask{Kind: "short"})
		f.expect("frozen", frozen, 1)
	})
}

func TestBalanceCountsTimeoutAsFailure(t *testing.T) {
	eachFleet(t, func(f *fleet) {
		f.join(completesShort)
		f.together(4, &pb.NewTask{Kind: "long"})
		frozen := f.join(keepsAll)
		task := &pb.NewTask{Kind: "short", TimeoutSeconds: 0.03, Backoff: &pb.Backoff{DelaysSeconds: []float64{3600}}}
		f.together(1, task)
		f.expect("frozen", frozen, 1)
		f.oneByOne(10, task)
		f.expect("frozen", frozen, 1+5)
	})
}

func TestBalanceSkipsWorkerWithWrongLabels(t *testing.T) {
	eachFleet(t, func(f *fleet) {
		gpu := rpctest.Hello("q")
		gpu.Worker.Pool = "render"
		gpu.Worker.Labels = map[string]string{"gpu": "yes"}
		task := &pb.NewTask{Require: map[string]string{"gpu": "yes", "pool": "render"}}
		f.joinAs(gpu, keepsAll)
		f.together(6, task)
		f.join(keepsAll)
		added := f.joinAs(gpu, keepsAll)
		f.oneByOne(6, task)
		f.expect("new", added, 6)
		if n := f.Metric("rowlock_dispatch_short_leases_total"); n != 0 {
			f.T.Errorf("%v lease commands were wasted", n)
		}
		if n := f.Metric("rowlock_dispatch_companions_total"); f.delay == 0 && n != 7 {
			f.T.Errorf("%v of 7 enqueues leased their tasks in the same entry", n)
		}
	})
}

func TestBalanceGivesWorkerAtItsLimitOnlyItsTurns(t *testing.T) {
	eachFleet(t, func(f *fleet) {
		limited := rpctest.Hello("q")
		limited.Worker.Queues[0].MaxRunning = 1
		f.join(keepsAll)
		f.join(keepsAll)
		f.together(8, &pb.NewTask{})
		f.joinAs(limited, keepsAll)
		f.join(keepsAll)
		f.oneByOne(18, &pb.NewTask{})
		if n := f.Metric("rowlock_dispatch_short_leases_total"); n > 6 {
			f.T.Errorf("%v lease commands were wasted, want at most one in each of 6 rounds", n)
		}
	})
}
