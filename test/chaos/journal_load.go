package chaos

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/linearizability/history"
)

const (
	journalQueue   = "journal"
	journalWorkers = 2
	// journalBacklog limits the unfinished parents, so that the time to drain them does not grow with the length of the faults.
	journalBacklog = 20
)

// journalLoad runs tasks that record steps, spawn children, sleep and wait for a signal.
type journalLoad struct {
	ledger   *journalLedger
	stop     context.CancelFunc // stops the producer
	producer sync.WaitGroup
	leases   atomic.Int64
	finished atomic.Int64 // counts the attempts to complete a parent
}

func (l *journalLoad) begin(s *single) {
	var producing context.Context
	producing, l.stop = context.WithCancel(s.load.ctx)
	l.ledger = newJournalLedger()
	l.producer.Go(func() { s.caller(0).produceJournals(producing) })
	s.load.wait.Go(l.producer.Wait)
	for i := range journalWorkers {
		s.load.wait.Go(func() { s.caller(i + 1).workJournals() })
	}
}

// produceJournals enqueues tasks and signals a random recent one, so that signals arrive early, on time, twice or too late.
func (c *caller) produceJournals(ctx context.Context) {
	ledger := c.journals.ledger
	for n := 0; c.rest(ctx, 100*time.Millisecond); n++ {
		if len(ledger.parents)-int(c.journals.finished.Load()) >= journalBacklog {
			continue
		}
		request := &rowlockv1.EnqueueRequest{RequestId: fmt.Sprint("journal-", n), Tasks: []*rowlockv1.NewTask{{Queue: journalQueue, Kind: "parent"}}}
		c.callWithRetries(func(ctx context.Context, conn grpc.ClientConnInterface) error {
			reply, err := rowlockv1.NewTaskServiceClient(conn).Enqueue(ctx, request)
			if err == nil && reply.GetResults()[0].GetError() == nil {
				ledger.parents = append(ledger.parents, reply.GetResults()[0].GetTaskId())
			}
			return err
		})
		if len(ledger.parents) == 0 {
			continue
		}
		id := ledger.parents[len(ledger.parents)-1-rand.IntN(min(len(ledger.parents), 6))]
		signal := &rowlockv1.SignalTaskRequest{TaskId: id, Name: "go", Payload: fmt.Append(nil, n)}
		c.callWithRetries(func(ctx context.Context, conn grpc.ClientConnInterface) error {
			reply, err := rowlockv1.NewStepServiceClient(conn).SignalTask(ctx, signal)
			// Leases that were granted earlier need not contain the signal. Recording it under a very high token exempts all leases, so
			// only the final check of the journal requires it.
			if err == nil && !reply.GetDuplicate() {
				ledger.add(id, math.MaxUint64-1, &rowlockv1.JournalEntry{
					Kind: rowlockv1.JournalEntry_signal, Name: "go", State: rowlockv1.JournalEntry_done, Value: signal.GetPayload(),
				})
				c.tally.add("signals acknowledged")
			}
			return err
		})
	}
}

// workJournals runs tasks. After any error it closes its session, which releases any lease that it may hold. It sends no
// heartbeats, so its sessions also expire in the middle of tasks.
func (c *caller) workJournals() {
	for ; c.load.ctx.Err() == nil; pause(c.load.ctx, c.scaled(50*time.Millisecond)) {
		var session uint64
		_, err := c.call(func(ctx context.Context, conn grpc.ClientConnInterface) error {
			opened, err := rowlockv1.NewWorkerServiceClient(conn).OpenSession(ctx, &rowlockv1.OpenSessionRequest{Worker: &rowlockv1.WorkerInfo{
				WorkerId: "journal", Queues: []*rowlockv1.QueueWeight{{Queue: journalQueue}},
			}})
			session = opened.GetSessionId()
			return err
		})
		for err == nil && c.load.ctx.Err() == nil {
			_, err = c.call(func(ctx context.Context, conn grpc.ClientConnInterface) error {
				return c.runJournal(ctx, conn, session)
			})
		}
		for session != 0 && c.load.ctx.Err() == nil {
			o, _ := c.call(func(ctx context.Context, conn grpc.ClientConnInterface) error {
				_, err := rowlockv1.NewWorkerServiceClient(conn).CloseSession(ctx, &rowlockv1.CloseSessionRequest{SessionId: session})
				return err
			})
			if o.Answer != history.Unknown || !pause(c.load.ctx, c.scaled(50*time.Millisecond)) {
				break
			}
		}
	}
}

// runJournal leases one task and runs it until it suspends or completes.
func (c *caller) runJournal(ctx context.Context, conn grpc.ClientConnInterface, session uint64) error {
	workers, steps := rowlockv1.NewWorkerServiceClient(conn), rowlockv1.NewStepServiceClient(conn)
	leased, err := workers.Lease(ctx, &rowlockv1.LeaseRequest{SessionId: session, WaitSeconds: c.scaled(pollTime).Seconds()})
	if len(leased.GetTasks()) == 0 {
		return err
	}
	t := leased.GetTasks()[0]
	c.journals.leases.Add(1)
	waits := false
	if t.GetKind() == "child" {
		c.violationIf(c.journals.ledger.childRan(string(t.GetPayload()), t.GetId()))
	} else if waits, err = c.writeJournal(ctx, steps, t); err != nil {
		return err
	} else if !waits {
		c.journals.finished.Add(1)
	}
	if waits {
		_, err = steps.Suspend(ctx, &rowlockv1.SuspendRequest{TaskId: t.GetId(), Token: t.GetToken()})
	} else {
		_, err = workers.Complete(ctx, &rowlockv1.CompleteRequest{TaskId: t.GetId(), Token: t.GetToken(), Result: t.GetPayload()})
	}
	if err != nil || !waits {
		return err
	}
	stale, err := steps.WriteJournal(ctx, &rowlockv1.WriteJournalRequest{Writes: []*rowlockv1.JournalWrite{
		{TaskId: t.GetId(), Token: t.GetToken(), Kind: rowlockv1.JournalEntry_step, Name: "stale"},
	}})
	if err == nil && stale.GetResults()[0].GetError() == nil {
		c.violation(fmt.Errorf("task %s accepted a step under token %d after that lease had ended", t.GetId(), t.GetToken()))
	}
	return err
}

// writeJournal checks the journal of a lease, writes the entries that it lacks, and reports whether any is pending.
func (c *caller) writeJournal(ctx context.Context, steps rowlockv1.StepServiceClient, t *rowlockv1.LeasedTask) (waits bool, err error) {
	ledger, journal := c.journals.ledger, t.GetJournal().GetEntries()
	c.violationIf(ledger.check(t.GetId(), t.GetToken(), journal))
	value := fmt.Sprint(t.GetToken(), " ") // a repeated step would record a different value
	child := func(name string) *rowlockv1.JournalWrite {
		return &rowlockv1.JournalWrite{Kind: rowlockv1.JournalEntry_child, Name: name, Child: &rowlockv1.NewTask{
			Queue: journalQueue, Kind: "child", Payload: []byte(t.GetId() + "/" + name),
		}}
	}
	for _, w := range []*rowlockv1.JournalWrite{
		{Kind: rowlockv1.JournalEntry_step, Name: "small", Value: []byte(value)},
		{Kind: rowlockv1.JournalEntry_step, Name: "large", Value: []byte(strings.Repeat(value, 200))},
		child("a"), child("b"),
		{Kind: rowlockv1.JournalEntry_sleep, Name: "nap", Seconds: 0.05},
		{Kind: rowlockv1.JournalEntry_signal, Name: "go", Seconds: 0.3},
	} {
		e := findEntry(journal, w.GetKind(), w.GetName())
		if e == nil {
			w.TaskId, w.Token = t.GetId(), t.GetToken()
			// Send the write twice, as a retry would.
			reply, err := steps.WriteJournal(ctx, &rowlockv1.WriteJournalRequest{Writes: []*rowlockv1.JournalWrite{w, w}})
			if err != nil {
				return false, err
			}
			if e = reply.GetResults()[0].GetEntry(); e == nil {
				return false, fmt.Errorf("write refused: %s", reply.GetResults()[0].GetError())
			}
			if e.GetValueOmitted() {
				e.Value = w.GetValue()
			}
			c.tally.add("journal entries acknowledged")
		}
		ledger.add(t.GetId(), t.GetToken(), e)
		waits = waits || e.GetState() == rowlockv1.JournalEntry_pending
	}
	return waits, nil
}

// finish waits until every task has completed, which shows that none missed its wake-up, and checks each final journal.
func (l *journalLoad) finish(r *run) error {
	l.producer.Wait()
	if err := r.drain(journalQueue, &l.leases); err != nil {
		return err
	}
	for _, id := range l.ledger.parents {
		t, err := r.lookUp(id)
		if err != nil {
			return err
		}
		if t.GetState() != rowlockv1.Task_completed {
			return fmt.Errorf("task %s has not completed: %v", id, t)
		}
		if err := l.ledger.check(id, math.MaxUint64, t.GetJournal().GetEntries()); err != nil {
			return err
		}
	}
	return nil
}
