package main

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/faultproxy"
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

	mu     sync.Mutex          // guards tokens
	tokens map[string][]uint64 // the tokens under which each task's handler ran
}

func newSDKTask() *rowlockv1.NewTask {
	return &rowlockv1.NewTask{Queue: sdkQueue, Kind: sdkQueue, MaxWorkerDeaths: 100}
}

func (l *sdkLoad) begin(s *single) error {
	var ctx context.Context
	ctx, l.stop = context.WithCancel(s.load.ctx)
	l.tokens = map[string][]uint64{}
	link := &workerLink{proxies: map[string]*faultproxy.Proxy{}, returning: make(chan uint64), paused: make(chan struct{})}
	for _, addr := range s.cluster.Addrs() {
		proxy, err := faultproxy.Start("127.0.0.1:0", addr)
		if err != nil {
			return err
		}
		link.proxies[addr], s.proxies = proxy, append(s.proxies, proxy)
	}
	l.stopped.Go(func() { l.produce(ctx, s.caller(1)) })
	l.stopped.Go(func() { l.cutOff(ctx, s.caller(2), link) })
	s.load.wait.Go(l.stopped.Wait)
	return cmp.Or(l.startWorker(s, "sdk", func(uint64) {}), l.startWorker(s, cutOffWorker, link.beforeOutcome, grpc.WithContextDialer(link.dial)))
}

func (l *sdkLoad) produce(ctx context.Context, c *caller) {
	for pause(ctx, 100*time.Millisecond) {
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

func (l *sdkLoad) startWorker(s *single, name string, beforeOutcome func(token uint64), options ...grpc.DialOption) error {
	quiet := slog.New(slog.DiscardHandler)
	c, err := client.New(client.Config{Addrs: s.cluster.AddrsFrom(rand.IntN(size)), DialOptions: options, Logger: quiet})
	if err != nil {
		return err
	}
	w, err := worker.New(c, worker.Config{Name: name, Queues: map[string]int{sdkQueue: 1}, GracePeriod: -1, Logger: quiet})
	if err != nil {
		return cmp.Or(err, c.Close())
	}
	w.HandleFunc(sdkQueue, func(ctx context.Context, t *worker.RawTask) error {
		l.leases.Add(1)
		l.mu.Lock()
		l.tokens[t.ID] = append(l.tokens[t.ID], t.Token)
		l.mu.Unlock()
		pause(ctx, rand.N(time.Second)) // the handler reports success even if it is cancelled
		beforeOutcome(t.Token)
		return t.SetResult(t.Token)
	})
	s.load.wait.Go(func() {
		defer c.Close()
		if err := w.Run(s.load.ctx); s.load.ctx.Err() == nil {
			s.violation(fmt.Errorf("worker %s stopped by itself: %w", name, err))
		}
	})
	return nil
}

// workerLink carries all connections of one worker.
type workerLink struct {
	proxies   map[string]*faultproxy.Proxy // by API address
	returning chan uint64                  // the token of a handler that is about to return
	paused    chan struct{}                // lets that handler return
}

func (k *workerLink) dial(ctx context.Context, addr string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", k.proxies[addr].Addr())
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
	for pause(ctx, rand.N(singleSessionTTL)) {
		var token uint64
		select {
		case token = <-link.returning:
		case <-ctx.Done():
			return
		}
		for _, proxy := range link.proxies {
			proxy.Requests.Pause()
		}
		link.paused <- struct{}{}
		if c.awaitSessionEnd(ctx, cutOffWorker) {
			l.expired = append(l.expired, token)
			c.tally.add("SDK workers cut off until their sessions expired")
		}
		for _, proxy := range link.proxies {
			proxy.Requests.Resume()
		}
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
