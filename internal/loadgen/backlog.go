package loadgen

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rowlock/rowlock/worker"
)

const (
	manyTasks = 1_000_000
	fewTasks  = 10_000
	// operations is the number of task lifecycles over which each rate is measured.
	operations = 300_000
	// refill is the number of tasks that are enqueued at a time to keep the backlog constant.
	refill = 500
)

// backlog measures the effect of a large backlog on memory use, restart time and lease rate.
func (b *bench) backlog(ctx context.Context) error {
	many := or(b.Tasks, manyTasks)
	few := min(fewTasks, many)
	r := &BacklogReport{Pending: many, FewPending: few, OperationsEach: operations}
	b.report.Backlog = r
	var err error
	if err := b.fill(ctx, few); err != nil {
		return err
	}
	if r.FewPerS, err = b.steadyRate(ctx, "few waiting"); err != nil {
		return err
	}
	if err := b.fill(ctx, many-few); err != nil {
		return err
	}
	if err := b.awaitCheckpoint(ctx); err != nil {
		return err
	}
	m, ours := b.server.Memory()
	r.RSSAnonAfterFillBytes = m.Anon
	if ours {
		if err := rest(ctx); err != nil {
			return err
		}
	}
	b.recordSizes()
	m, _ = b.server.Memory()
	r.RSSBytes = m.RSS
	r.RSSAnonBytes = m.Anon
	r.RSSFileBytes = m.File
	r.DataBytes = b.server.DataBytes()
	if r.ManyPerS, err = b.steadyRate(ctx, "many waiting"); err != nil {
		return err
	}
	r.ManyToFew = r.ManyPerS / r.FewPerS
	took, err := b.server.Restart(ctx)
	if errors.Is(err, ErrNotOurs) {
		return nil
	}
	if err != nil {
		return err
	}
	r.RestartSeconds = took.Seconds()
	m, _ = b.server.Memory()
	r.RSSAnonAfterRestartBytes = m.Anon
	return nil
}

// steadyRate runs a worker, replaces each task that it completes, and returns the lifecycles per
// second. The backlog stays constant, because there are enough producers to keep up with any
// worker.
func (b *bench) steadyRate(ctx context.Context, phase string) (float64, error) {
	before, err := b.completed(ctx)
	if err != nil {
		return 0, err
	}
	group, ctx := errgroup.WithContext(ctx)
	working, stop := context.WithCancel(ctx)
	defer stop()
	var handled atomic.Int64
	wanted := make(chan struct{}, operations)
	group.Go(func() error {
		return b.consume(working, func(context.Context, *worker.RawTask) error {
			if handled.Add(1)%refill == 0 {
				wanted <- struct{}{} // never blocks, because the measurement ends before the channel is full
			}
			return nil
		})
	})
	p := &producers{bench: b, batch: refill}
	for range fillers {
		group.Go(func() error { return p.replace(ctx, wanted, working.Done()) })
	}
	var perSecond float64
	group.Go(func() error {
		defer stop()
		samples, err := watch(ctx, b.completed, func(s sample) bool {
			b.Progress(string(b.Mode)+": "+phase, int64(s.count-before), operations)
			return s.count-before >= operations
		})
		if err != nil {
			return err
		}
		perSecond, err = rate(samples)
		return err
	})
	return perSecond, group.Wait()
}

// replace enqueues a batch for each value received from wanted, until done is closed.
func (p *producers) replace(ctx context.Context, wanted, done <-chan struct{}) error {
	for {
		select {
		case <-wanted:
			if _, err := p.once(ctx, p.bench.client); err != nil {
				return err
			}
		case <-done:
			return nil
		}
	}
}

// checkpointTimeout limits the wait for a checkpoint. The server's own ticks add entries, so the
// checkpoint may never catch up completely.
const checkpointTimeout = 5 * time.Second

// awaitCheckpoint waits until the server has checkpointed all applied entries, or for at most
// checkpointTimeout.
func (b *bench) awaitCheckpoint(ctx context.Context) error {
	end := time.Now().Add(checkpointTimeout)
	_, err := watch(ctx, func(ctx context.Context) (uint64, error) {
		s, err := b.client.Status(ctx)
		if err != nil {
			return 0, err
		}
		return s.AppliedIndex - min(s.CheckpointIndex, s.AppliedIndex), nil
	}, func(s sample) bool { return s.count == 0 || s.at.After(end) })
	return err
}

// restTime is how long the server is left idle before its idle memory use is measured.
const restTime = 5 * time.Second

func rest(ctx context.Context) error {
	select {
	case <-time.After(restTime):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
