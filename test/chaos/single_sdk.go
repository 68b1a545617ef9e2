package chaos

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
)

const (
	sdkQueue     = "sdk"
	cutOffWorker = "sdk-cut-off"
)

// sdkLoad runs two workers of the Go SDK. One of them is repeatedly cut off until its session expires. Each handler returns its fencing
// token, so a task's result shows which lease's outcome was accepted.
type sdkLoad struct {
	stop    context.CancelFunc // stops the producer and the cuts
	stopped sync.WaitGroup
	leases  atomic.Int64

	// These two may be read once stopped is done.
	acknowledged []string // task IDs
	expired      []uint64 // the tokens of leases that expired before their outcomes could arrive

	mu      sync.Mutex                 // guards the fields below
	tokens  map[string][]uint64        // the tokens under which each task's handler ran
	running map[string]context.Context // of each task's last handler
}

func newSDKTask() *rowlockv1.NewTask {
	return &rowlockv1.NewTask{Queue: sdkQueue, Kind: sdkQueue, MaxWorkerDeaths: 100}
}

func (l *sdkLoad) begin(s *single) error {
	var ctx context.Context
	ctx, l.stop = context.WithCancel(s.load.ctx)
	l.tokens = map[string][]uint64{}
	l.running = map[string]context.Context{}
	link := &workerLink{heldLink: heldLink{connect: s.cluster.Dial}, returning: make(chan uint64), paused: make(chan struct{})}
	l.stopped.Go(func() { l.produce(ctx, s.caller(1)) })
	l.stopped.Go(func() { l.cutOff(ctx, s.caller(2), link) })
	s.load.wait.Go(l.stopped.Wait)
	return cmp.Or(l.startWorker(s, "sdk", s.cluster.Dial, func(uint64) {}), l.startWorker(s, cutOffWorker, link.dial, link.beforeOutcome))
}

func (l *sdkLoad) produce(ctx context.Context, c *caller) {
	for c.rest(ctx, 100*time.Millisecond) {
		request := c.unique(sdkQueue)
		c.callWithRetries(func(ctx context.Context, conn grpc.ClientConnInterface) error {
			id, err := enqueueOnce(ctx, conn, request, newSDKTask())
			if err == nil {
				l.acknowledged = append(l.acknowledged, id)
			}
			return err
		})
	}
}

func (l *sdkLoad) startWorker(s *single, name string, dial func(context.Context, string) (net.Conn, error), beforeOutcome func(token uint64)) error {
	c, err := s.newClient(rand.IntN(size), dial)
	if err != nil {
		return err
	}
	handle := func(ctx context.Context, t *worker.RawTask) error {
		length := rand.N(s.scaled(time.Second))
		if overlaps := l.start(ctx, t); overlaps && s.simulated() { // a real process may be too busy to cancel a handler in time
			s.violation(fmt.Errorf("task %s runs under token %d, and its previous handler has not been cancelled", t.ID, t.Token))
		} else if s.simulated() && rand.IntN(4) == 0 {
			length *= 6 // up to two sessions
		}
		pause(ctx, length) // the handler reports success even if it is cancelled
		beforeOutcome(t.Token)
		return t.SetResult(t.Token)
	}
	config := worker.Config{Name: name, Queues: map[string]int{sdkQueue: 1}, GracePeriod: -1}
	return s.startWorker(s.load.ctx, &s.load.wait, c, config, map[string]worker.HandlerFunc{sdkQueue: handle})
}

// start records that a handler runs, and reports whether the context of the task's previous handler is still live.
func (l *sdkLoad) start(ctx context.Context, t *worker.RawTask) (overlaps bool) {
	l.leases.Add(1)
	l.mu.Lock()
	defer l.mu.Unlock()
	previous := l.running[t.ID]
	l.tokens[t.ID], l.running[t.ID] = append(l.tokens[t.ID], t.Token), ctx
	return previous != nil && previous.Err() == nil
}

// workerLink is the link of the worker that is cut off.
type workerLink struct {
	heldLink
	returning chan uint64   // the token of a handler that is about to return
	paused    chan struct{} // lets that handler return
}

// beforeOutcome lets a cut begin, if one is due.
func (k *workerLink) beforeOutcome(token uint64) {
	select {
	case k.returning <- token:
		<-k.paused
	default:
	}
}

// cutOff repeatedly holds back a worker's requests from just before an outcome until its session has expired, and then delivers them.
func (l *sdkLoad) cutOff(ctx context.Context, c *caller, link *workerLink) {
	for pause(ctx, rand.N(c.scaled(singleSessionTTL))) {
		var token uint64
		select {
		case token = <-link.returning:
		case <-ctx.Done():
			return
		}
		release := link.hold()
		link.paused <- struct{}{}
		if c.awaitSessionEnd(ctx, cutOffWorker) {
			l.expired = append(l.expired, token)
			c.tally.add("SDK workers cut off until their sessions expired")
		}
		release()
	}
}

// finish waits until every task has finished, and checks the outcomes.
func (l *sdkLoad) finish(r *run) error {
	l.stopped.Wait()
	if err := r.drain(sdkQueue, &l.leases); err != nil {
		return err
	}
	for _, id := range l.acknowledged {
		t, err := r.lookUp(id)
		if err := cmp.Or(err, l.check(id, t)); err != nil {
			return err
		}
		r.tally.add("tasks completed by SDK workers")
	}
	return nil
}

// check checks that a task has completed with the result of its last lease, and that this lease had not expired.
func (l *sdkLoad) check(id string, t *rowlockv1.Task) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	tokens := slices.Sorted(slices.Values(l.tokens[id]))
	accepted, _ := strconv.ParseUint(string(t.GetResult()), 10, 64) // 0 is not a token
	switch {
	case t.GetState() != rowlockv1.Task_completed:
		return fmt.Errorf("task %s has not completed: %v", id, t)
	case slices.Contains(l.expired, accepted):
		return fmt.Errorf("task %s: the outcome under token %d was accepted after its session had expired", id, accepted)
	case len(tokens) == 0 || accepted != tokens[len(tokens)-1] || accepted != t.GetToken():
		return fmt.Errorf("task %s ran under the tokens %d, and completed under %d with the result of %d", id, tokens, t.GetToken(), accepted)
	}
	return nil
}
