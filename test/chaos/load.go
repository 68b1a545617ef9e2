package chaos

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
)

// The load's queues.
const (
	plainQueue    = "plain"    // for the unary workers
	streamQueue   = "stream"   // for the SDK worker; its tasks never fail
	mixQueue      = "mix"      // for workflows and batches, whose tasks may fail
	limitedQueue  = "limited"  // has a limit on running tasks
	callbackQueue = "callback" // for batch callbacks
	tickQueue     = "tick"     // for the schedule's tasks
	waitedQueue   = "waited"   // for tasks that a client waits for
)

const (
	limitedRunning = 3 // the limit on running tasks in limitedQueue
	unaryWorkers   = 3
	plainProducers = 3
	waiters        = 20 // the number of clients that wait for tasks
	scheduleName   = "second"
)

// numbered is a task payload. Each value is enqueued by one call, which the client may retry.
type numbered struct {
	Producer string `json:"producer"`
	Number   int    `json:"number"`
}

func (numbered) Kind() string { return "numbered" }

// load is the producers and workers of a run. The producers stop before the workers.
type load struct {
	*run
	clients   []*client.Client
	produce   context.Context
	stop      context.CancelFunc // stops the producers
	work      context.Context
	leave     context.CancelFunc // stops the workers
	producers sync.WaitGroup
	workers   sync.WaitGroup
}

// startLoad creates the queues and the schedule, and starts the producers and workers.
func (r *run) startLoad(ctx context.Context) (*load, error) {
	l := &load{run: r}
	l.work, l.leave = context.WithCancel(ctx)
	l.produce, l.stop = context.WithCancel(l.work)
	var err error
	if r.client, err = client.New(client.Config{Addrs: r.cluster.Addrs(), Dial: r.cluster.Dial}); err != nil {
		return l, err
	}
	l.clients = append(l.clients, r.client)
	gap, waiting := 10*time.Millisecond, waiters
	if r.simulated() { // other loads run too
		gap, waiting = 100*time.Millisecond, 3
	}
	if _, err := r.client.Queues().Set(ctx, limitedQueue, client.QueueSettings{MaxRunning: limitedRunning}, "max_running"); err != nil {
		return l, err
	}
	if _, err := r.client.Schedules().Put(ctx, scheduleName, "@every "+r.scaled(time.Second).String(), client.Raw("tick", []byte(`{}`)),
		client.OnOverlap(client.OverlapAllow), client.CatchUp(1000), client.TaskOptions(client.Queue(tickQueue), client.MaxWorkerDeaths(100))); err != nil {
		return l, err
	}
	r.resumed = time.Now() // restore points must follow the creation of the schedule
	for p := range plainProducers {
		if err := l.producer(p, fmt.Sprintf("p%d", p), []string{plainQueue, streamQueue, limitedQueue}[p%3], gap); err != nil {
			return l, err
		}
	}
	c, err := l.connect(size)
	if err != nil {
		return l, err
	}
	l.producers.Go(func() { l.mix(c, gap) })
	for range waiting {
		l.producers.Go(func() {
			for l.produce.Err() == nil {
				l.wait(c)
			}
		})
	}
	for range unaryWorkers {
		l.workers.Go(func() {
			for l.work.Err() == nil {
				l.unary()
			}
		})
	}
	return l, l.startMixedWorker()
}

// connect returns a client that tries the given member first. It is closed with the load.
func (l *load) connect(first int) (*client.Client, error) {
	c, err := l.newClient(first, l.cluster.Dial)
	if err == nil {
		l.clients = append(l.clients, c)
	}
	return c, err
}

// end stops the producers and workers and waits for them.
func (l *load) end() {
	l.stop()
	l.leave()
	l.producers.Wait()
	l.workers.Wait()
	for _, c := range l.clients {
		_ = c.Close() // the servers may be gone
	}
}

// producer starts a goroutine that enqueues one task at a time. A call that gets no response is not acknowledged, and its task may or may
// not exist.
func (l *load) producer(first int, name, queue string, gap time.Duration) error {
	c, err := l.connect(first)
	if err != nil {
		return err
	}
	l.producers.Go(func() {
		for n := 0; l.produce.Err() == nil; n++ {
			began, epoch := time.Now(), l.ledger.epoch()
			receipt, err := c.Enqueue(l.produce, numbered{name, n}, client.Queue(queue), client.MaxWorkerDeaths(100))
			if err != nil {
				l.failed("enqueue", err)
			} else if err := l.ledger.accept(receipt.ID, queue, true, began, epoch); err != nil {
				l.violation(err)
			}
			l.rest(l.produce, gap)
		}
	})
	return nil
}

// wait enqueues a task and waits for it without a timeout. The task must complete, unless a restore discards it.
func (l *load) wait(c *client.Client) {
	began, epoch := time.Now(), l.ledger.epoch()
	receipt, err := c.Enqueue(l.produce, client.Raw("waited", []byte(`{}`)), client.Queue(waitedQueue), client.MaxWorkerDeaths(100),
		client.Delay(rand.N(l.scaled(5*time.Second))))
	if err != nil {
		l.failed("enqueue", err)
		l.rest(l.produce, 100*time.Millisecond)
		return
	}
	if err := l.ledger.accept(receipt.ID, waitedQueue, true, began, epoch); err != nil {
		l.violation(err)
	}
	edited := rand.IntN(4) == 0 && l.edit(l.produce, c, receipt.ID)
	t, err := c.Wait(l.produce, receipt.ID)
	switch {
	case l.ledger.epoch() != epoch || l.restoring.Load(): // a restore may have discarded the task
	case errors.Is(err, client.ErrNotFound):
		l.violation(fmt.Errorf("task %s was acknowledged, but Wait did not find it", receipt.ID))
	case err != nil:
		l.failed("wait", err)
	case t.State != client.Completed:
		l.violation(fmt.Errorf("task %s must complete, but Wait returned state %s", receipt.ID, t.State))
	case edited && string(t.Payload) != editedPayload:
		l.violation(fmt.Errorf("task %s completed with payload %s after an acknowledged edit", receipt.ID, t.Payload))
	}
}

// failed counts a call that was not acknowledged. Faults may cause any error except ErrInvalid, which is a violation.
func (l *load) failed(what string, err error) {
	if errors.Is(err, client.ErrInvalid) {
		l.violation(fmt.Errorf("%s: %w", what, err))
		return
	}
	l.tally.failed(what, err)
}

// unary opens a session and runs tasks until the session expires or the cluster is unreachable. It keeps some leases without reporting an
// outcome. Its heartbeats list no leases, so those expire and their tasks are dispatched again.
func (l *load) unary() {
	ctx := l.work
	api := rowlockv1.NewWorkerServiceClient(l.client.Conn())
	session, err := api.OpenSession(ctx, &rowlockv1.OpenSessionRequest{Worker: &rowlockv1.WorkerInfo{
		WorkerId: "unary", Queues: []*rowlockv1.QueueWeight{{Queue: plainQueue}},
	}})
	if err != nil {
		pause(ctx, l.scaled(50*time.Millisecond))
		return
	}
	for ctx.Err() == nil {
		if _, err := api.Heartbeat(ctx, &rowlockv1.HeartbeatRequest{SessionId: session.GetSessionId()}); err != nil {
			return
		}
		began := time.Now()
		leased, err := api.Lease(ctx, &rowlockv1.LeaseRequest{SessionId: session.GetSessionId(), MaxTasks: 10, WaitSeconds: l.scaled(500 * time.Millisecond).Seconds()})
		if err != nil {
			return
		}
		for _, task := range leased.GetTasks() {
			l.handleLease(ctx, api, task.GetId(), task.GetToken(), began)
		}
		pause(ctx, 10*time.Millisecond)
	}
}

// handleLease handles a task that a unary worker obtained from a call that began at leased.
func (l *load) handleLease(ctx context.Context, api rowlockv1.WorkerServiceClient, id string, token uint64, leased time.Time) {
	if err := l.ledger.lease(id, token, leased); err != nil {
		l.violation(err)
		return
	}
	if kept, ok := l.ledger.overtaken(id, token, leased); ok {
		l.checkStaleOutcome(ctx, api, kept)
	}
	if l.produce.Err() == nil && rand.IntN(20) == 0 && l.ledger.hold(id, token) {
		return
	}
	began, epoch := time.Now(), l.ledger.epoch()
	if _, err := api.Complete(ctx, &rowlockv1.CompleteRequest{TaskId: id, Token: token, Result: []byte("done")}); err == nil {
		l.ledger.complete(id, began, epoch)
	}
}

// checkStaleOutcome reports an outcome under an expired lease, which the cluster must reject.
func (r *run) checkStaleOutcome(ctx context.Context, api rowlockv1.WorkerServiceClient, kept lease) {
	_, err := api.Complete(ctx, &rowlockv1.CompleteRequest{TaskId: kept.id, Token: kept.token, Result: []byte("stale")})
	if err == nil {
		r.violation(fmt.Errorf("task %s: an outcome under token %d of %s was accepted after a newer lease or a restore",
			kept.id, kept.token, kept.at.Format(timeFormat)))
		return
	}
	r.tally.add("stale outcomes refused")
}

// startMixedWorker starts the SDK worker. Each outcome is a function of the task's ID and attempt.
func (l *load) startMixedWorker() error {
	c, err := l.newClient(1, l.cluster.Dial)
	if err != nil {
		return err
	}
	handle := func(ctx context.Context, t *worker.RawTask) error {
		l.violationIf(l.ledger.token(t.ID, t.Token))
		if t.Kind == "step" {
			switch crc32.ChecksumIEEE(fmt.Appendf(nil, "%s %d", t.ID, t.Attempt)) % 16 {
			case 0, 1:
				return errors.New("not this time")
			case 2:
				return worker.Permanent(errors.New("never"))
			case 3:
				pause(ctx, l.scaled(time.Second)) // long enough to be running during a leader change
			}
		}
		return t.SetResult("done")
	}
	return l.startWorker(l.work, &l.workers, c, worker.Config{
		Queues: map[string]int{streamQueue: 4, mixQueue: 4, limitedQueue: 2, callbackQueue: 1, tickQueue: 1, waitedQueue: 1}, Concurrency: 8, Name: "mixed", GracePeriod: 5 * time.Second,
	}, map[string]worker.HandlerFunc{numbered{}.Kind(): handle, "callback": handle, "tick": handle, "waited": handle, "step": handle})
}
