package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/worker"
)

const failoverConcurrency = 16

// failoverTraffic runs the producers and the worker, each with its own client that knows all members.
type failoverTraffic struct {
	ledger          *ledger
	writes, pickups gapMeter
	acks            []*gapMeter // one per producer

	cancelProducers, cancelWorker context.CancelFunc
	producers                     sync.WaitGroup
	group                         *errgroup.Group
}

// startTraffic starts the producers and the worker. The returned context is canceled if one of them fails.
func (f *failover) startTraffic(ctx context.Context, logger *slog.Logger) (*failoverTraffic, context.Context) {
	t := &failoverTraffic{ledger: newLedger()}
	t.group, ctx = errgroup.WithContext(ctx)
	working, cancelWorker := context.WithCancel(ctx)
	producing, cancelProducers := context.WithCancel(ctx)
	t.cancelWorker, t.cancelProducers = cancelWorker, cancelProducers
	config := func(name string, first int) client.Config {
		return client.Config{Addrs: f.cluster.AddrsFrom(first), Name: name, Logger: logger.With("client", name)}
	}
	t.group.Go(func() error { return t.work(working, config("worker", 0)) })
	interval := time.Duration(float64(f.Producers) / f.Rate * float64(time.Second))
	for i := range f.Producers {
		acks := &gapMeter{}
		t.acks = append(t.acks, acks)
		t.producers.Add(1)
		t.group.Go(func() error {
			defer t.producers.Done()
			settings := config(fmt.Sprint("producer ", i+1), i)
			c, err := f.connect(settings, i)
			if err != nil {
				return err
			}
			defer c.Close()
			return t.produce(producing, c, settings.Logger, interval, acks)
		})
	}
	return t, ctx
}

// produce enqueues at most one task per interval until ctx is done. It records a failed call and continues. It never cancels a call,
// because the audit needs the outcome.
func (t *failoverTraffic) produce(ctx context.Context, c enqueuer, logger *slog.Logger, interval time.Duration, acks *gapMeter) error {
	for tick := time.Tick(interval); ; {
		select {
		case <-tick:
		case <-ctx.Done():
			return nil
		}
		id, err := c.enqueue(context.WithoutCancel(ctx), t.ledger.calls.Add(1))
		switch {
		case errors.Is(err, errEnqueueFailed):
			logger.Warn("enqueue failed", "error", err)
			t.ledger.failed.Add(1)
		case err != nil:
			return err
		default:
			now := time.Now()
			acks.record(now)
			t.writes.record(now)
			t.ledger.recordAck(id)
		}
	}
}

func (t *failoverTraffic) work(ctx context.Context, config client.Config) error {
	c, err := client.New(config)
	if err != nil {
		return err
	}
	defer c.Close()
	return consume(ctx, c, failoverConcurrency, config.Logger, func(task *worker.RawTask) {
		t.pickups.record(time.Now())
		t.ledger.recordRun(task.ID)
	})
}

func (t *failoverTraffic) meters() []*gapMeter {
	return append([]*gapMeter{&t.writes, &t.pickups}, t.acks...)
}

// awaitProgress waits until every producer has received another acknowledgement and the worker has started another task.
func (t *failoverTraffic) awaitProgress(ctx context.Context) error {
	now := time.Now()
	return cluster.Until(ctx, cluster.DefaultTimeout, func(context.Context) (bool, error) {
		stalled := slices.ContainsFunc(t.meters(), func(m *gapMeter) bool { return !m.hasEventAfter(now) })
		return !stalled, errors.New("a producer or the worker makes no progress")
	})
}

// stopProducers stops the producers and waits for their calls in flight. The worker keeps running, so that it can drain the queue.
func (t *failoverTraffic) stopProducers() {
	t.cancelProducers()
	t.producers.Wait()
}

// stop stops the producers and the worker, and returns the first error of any of them.
func (t *failoverTraffic) stop() error {
	t.stopProducers()
	t.cancelWorker()
	return t.group.Wait()
}

// gapMeter measures the longest interval between consecutive events.
type gapMeter struct {
	mu      sync.Mutex // guards the fields below
	last    time.Time
	longest time.Duration
}

func (m *gapMeter) record(now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.longest, m.last = max(m.longest, now.Sub(m.last)), now
}

// start begins a measurement. At least one event must have been recorded, and the first gap is measured from the latest one.
func (m *gapMeter) start() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.longest = 0
}

// longestGap returns the longest gap since start, including the gap from the latest event until now.
func (m *gapMeter) longestGap(now time.Time) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return max(m.longest, now.Sub(m.last))
}

func (m *gapMeter) hasEventAfter(at time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.last.After(at)
}
