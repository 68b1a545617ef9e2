package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rowlock/rowlock/internal/loadgen"
)

const (
	manyCallers      = 64
	lifecycleCallers = 32
	batchCallers     = 4
	batchSize        = 1000
	workers          = 64 // concurrent handlers, unless a system's documentation recommends another number

	pickupRate   = 100 // tasks per second
	pickupWarmUp = 50  // initial tasks that are not measured, because they wait for connections

	// arrivalTimeout is how long tasks may take to run after the last was enqueued.
	arrivalTimeout = 30 * time.Second
	// samplePause is the interval between samples of a counter, and warmUp is the initial fraction of samples that is ignored.
	samplePause = 10 * time.Millisecond
	warmUp      = 0.2
)

// measureBase measures baseColumns, each on a separate queue. Pick-up latency comes first, while the servers are still idle.
func measureBase(ctx context.Context, s system, each time.Duration, f figures) error {
	err := measurePickup(ctx, s, each, f)
	works := !errors.Is(err, errNoWorkers)
	if works {
		if err != nil {
			return fmt.Errorf("pick-up: %w", err)
		}
		if f[lifecycle], err = produceAndConsume(ctx, s, each); err != nil {
			return fmt.Errorf("produce and consume: %w", err)
		}
	}
	queue, backlog := "many", newLedger()
	err = measureRates(ctx, s, each, f,
		enqueueRate{enqueueOne, "one", s.produce, 1, newLedger()}, enqueueRate{enqueueMany, queue, s.produce, manyCallers, backlog})
	if err != nil {
		return err
	}
	batches := newLedger()
	batched, err := enqueue(ctx, s, s.produce, "batched", batches, batchCallers, batchSize, each)
	if err == nil {
		f[enqueueBatch], queue, backlog = batched, "batched", batches
	} else if !errors.Is(err, errNoBatches) {
		return fmt.Errorf("batched: %w", err)
	}
	if !works {
		return nil
	}
	if f[drained], err = drain(ctx, s, queue, backlog, each); err != nil {
		return fmt.Errorf("drain: %w", err)
	}
	return nil
}

// enqueue runs concurrent callers for the given time, after a warm-up, and returns the tasks per second.
func enqueue(ctx context.Context, s system, open opener, queue string, l *ledger, callers, batch int, each time.Duration) (float64, error) {
	if err := s.declare(ctx, queue); err != nil {
		return 0, err
	}
	producers, err := openProducers(ctx, open, queue, l, callers)
	if err != nil {
		return 0, err
	}
	defer closeProducers(producers)

	if err := warm(ctx, producers, l, batch, each/warmSteps); err != nil {
		return 0, err
	}
	return produceFor(ctx, producers, l, batch, each)
}

// produceFor makes consecutive calls on each producer for the given time, and returns the tasks per second. The time includes the last
// calls, because some servers acknowledge many tasks at once.
func produceFor(ctx context.Context, producers []producer, l *ledger, batch int, length time.Duration) (float64, error) {
	stop := make(chan struct{})
	begin := time.Now()
	before := l.acked.Load()
	timer := time.AfterFunc(length, func() { close(stop) })
	defer timer.Stop()
	if err := produce(ctx, producers, l, batch, stop); err != nil {
		return 0, err
	}
	return float64(l.acked.Load()-before) / time.Since(begin).Seconds(), nil
}

// openProducers opens n producers and sends one task with each, which shows that it has logged in.
func openProducers(ctx context.Context, open opener, queue string, l *ledger, n int) ([]producer, error) {
	producers := make([]producer, n)
	var group errgroup.Group
	for i := range producers {
		group.Go(func() error {
			p, err := open(ctx, queue)
			if err != nil {
				return err
			}
			producers[i] = p
			return send(ctx, p, l, 1)
		})
	}
	if err := group.Wait(); err != nil {
		closeProducers(producers)
		return nil, err
	}
	return producers, nil
}

func closeProducers(producers []producer) {
	var closing sync.WaitGroup
	for _, p := range producers {
		if p != nil {
			closing.Go(p.close)
		}
	}
	closing.Wait()
}

// produce makes consecutive calls on each producer until stop is closed. Each producer makes at least one call.
func produce(ctx context.Context, producers []producer, l *ledger, batch int, stop <-chan struct{}) error {
	group, ctx := errgroup.WithContext(ctx)
	for _, p := range producers {
		group.Go(func() error {
			for {
				if err := send(ctx, p, l, batch); err != nil {
					return err
				}
				select {
				case <-stop:
					return nil
				case <-ctx.Done():
					return ctx.Err()
				default:
				}
			}
		})
	}
	return group.Wait()
}

// send enqueues batch tasks in one call.
func send(ctx context.Context, p producer, l *ledger, batch int) error {
	if batch == 1 {
		payload, _ := l.payload()
		if err := p.one(ctx, payload); err != nil {
			return err
		}
		l.acked.Add(1)
		return nil
	}
	payloads := make([]string, batch)
	for i := range payloads {
		payloads[i], _ = l.payload()
	}
	if err := p.many(ctx, payloads); err != nil {
		return err
	}
	l.acked.Add(uint64(batch))
	return nil
}

// drain processes a backlog until it is empty or the time is up, and returns the tasks per second.
func drain(ctx context.Context, s system, queue string, l *ledger, each time.Duration) (float64, error) {
	var perSecond float64
	err := withWorkers(ctx, s, queue, l, func(ctx context.Context) (err error) {
		perSecond, err = rate(ctx, each, &l.ran, func() bool { return l.ran.Load() >= l.acked.Load() })
		return err
	})
	return perSecond, errors.Join(err, l.check())
}

// withWorkers runs workers until do returns.
func withWorkers(ctx context.Context, s system, queue string, l *ledger, do func(ctx context.Context) error) error {
	group, ctx := errgroup.WithContext(ctx)
	working, stop := context.WithCancel(ctx)
	group.Go(func() error { return s.work(working, queue, l.handle) })
	group.Go(func() error {
		defer stop()
		return do(ctx)
	})
	return group.Wait()
}

// produceAndConsume enqueues while workers run, and returns the number of tasks that ran per second.
func produceAndConsume(ctx context.Context, s system, each time.Duration) (float64, error) {
	const queue = "lifecycle"
	if err := s.declare(ctx, queue); err != nil {
		return 0, err
	}
	l := newLedger()
	var perSecond float64
	err := withWorkers(ctx, s, queue, l, func(ctx context.Context) error {
		producers, err := openProducers(ctx, s.produce, queue, l, lifecycleCallers)
		if err != nil {
			return err
		}
		defer closeProducers(producers)
		if err := warm(ctx, producers, l, 1, each/warmSteps); err != nil {
			return err
		}
		stop := make(chan struct{})
		group, calls := errgroup.WithContext(ctx)
		group.Go(func() error { return produce(calls, producers, l, 1, stop) })
		group.Go(func() (err error) {
			defer close(stop)
			perSecond, err = rate(calls, each, &l.ran, nil)
			return err
		})
		if err := group.Wait(); err != nil {
			return err
		}
		return awaitArrival(ctx, l)
	})
	return perSecond, errors.Join(err, l.check())
}

// awaitArrival waits until all acknowledged tasks have run.
func awaitArrival(ctx context.Context, l *ledger) error {
	ctx, cancel := context.WithTimeoutCause(ctx, arrivalTimeout, errLost)
	defer cancel()
	ticker := time.NewTicker(samplePause)
	defer ticker.Stop()
	for l.ran.Load() < l.acked.Load() {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return fmt.Errorf("%w: %d were acknowledged, and %d ran", context.Cause(ctx), l.acked.Load(), l.ran.Load())
		}
	}
	return nil
}

// measurePickup measures the pick-up latency for the given time, or for as long as its 99th percentile needs.
func measurePickup(ctx context.Context, s system, each time.Duration, f figures) error {
	times, err := pickup(ctx, s, max(each, loadgen.TailSamples*time.Second/pickupRate))
	if err != nil {
		return err
	}
	f[pickupP50], f[pickupP99] = times.P50, times.P99
	return nil
}

// pickup measures the time from just before an enqueue call to the start of the handler. Each task is sent on schedule, whether or not
// earlier tasks have been acknowledged, so a stall does not postpone later sends.
func pickup(ctx context.Context, s system, each time.Duration) (*loadgen.Percentiles, error) {
	const queue = "pickup"
	if err := s.declare(ctx, queue); err != nil {
		return nil, err
	}
	tasks := max(1, int(each.Seconds()*pickupRate)) + pickupWarmUp
	l := newLedger()
	sent, took := make([]atomic.Int64, tasks), make([]time.Duration, tasks)
	begin := time.Now()
	l.began = func(number uint64) { took[number] = time.Since(begin) - time.Duration(sent[number].Load()) }
	err := withWorkers(ctx, s, queue, l, func(ctx context.Context) error {
		calls, sending := errgroup.WithContext(ctx)
		idle := make(chan producer, tasks) // each call needs exclusive use of a producer
		defer func() {
			for range len(idle) {
				(<-idle).close()
			}
		}()
		for i := range tasks {
			select {
			case <-time.After(time.Until(begin.Add(time.Duration(i) * time.Second / pickupRate))):
			case <-sending.Done():
				return calls.Wait()
			}
			calls.Go(func() error {
				var p producer
				select {
				case p = <-idle:
				default:
					var err error
					if p, err = s.produce(sending, queue); err != nil {
						return err
					}
				}
				defer func() { idle <- p }()
				payload, number := l.payload()
				sent[number].Store(int64(time.Since(begin)))
				if err := p.one(sending, payload); err != nil {
					return err
				}
				l.acked.Add(1)
				return nil
			})
		}
		if err := calls.Wait(); err != nil {
			return err
		}
		return awaitArrival(ctx, l)
	})
	if err := errors.Join(err, l.check()); err != nil {
		return nil, err
	}
	return loadgen.PercentilesOf(took[pickupWarmUp:]), nil
}

var errTooShort = errors.New("too few tasks to measure a rate: increase -time")

// rate samples a counter for the given time, or until finished returns true, and returns its increase per second after the warm-up.
// finished may be nil.
func rate(ctx context.Context, each time.Duration, count *atomic.Uint64, finished func() bool) (float64, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, each+arrivalTimeout, errTooShort)
	defer cancel()
	type sample struct {
		at    time.Duration
		count uint64
	}
	ticker := time.NewTicker(samplePause)
	defer ticker.Stop()
	var samples []sample
	for begin := time.Now(); ; {
		samples = append(samples, sample{time.Since(begin), count.Load()})
		last := samples[len(samples)-1]
		if last.count == 0 {
			begin, samples = time.Now(), nil // timing starts with the first task
		}
		// A polling worker can stall for the whole period. In that case, keep sampling until it makes progress.
		if last.at >= each && last.count > samples[int(float64(len(samples))*warmUp)].count || finished != nil && finished() {
			break
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		}
	}
	if len(samples) < 3 {
		return 0, errTooShort
	}
	first, last := samples[int(float64(len(samples))*warmUp)], samples[len(samples)-1]
	if last.count == first.count {
		return 0, errTooShort
	}
	return float64(last.count-first.count) / (last.at - first.at).Seconds(), nil
}
