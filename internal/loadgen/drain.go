package loadgen

import (
	"context"

	"golang.org/x/sync/errgroup"
)

const drainTasks = 300_000

// drain measures how fast a worker completes a backlog.
func (b *bench) drain(ctx context.Context) error {
	tasks := or(b.Tasks, drainTasks)
	if err := b.fill(ctx, tasks); err != nil {
		return err
	}
	spent := b.meter(ctx)
	group, ctx := errgroup.WithContext(ctx)
	working, stop := context.WithCancel(ctx)
	group.Go(func() error { return b.consume(working, done) })
	group.Go(func() error {
		defer stop()
		samples, err := watch(ctx, b.completed, func(s sample) bool {
			b.Progress(string(b.Mode), int64(s.count), int64(tasks))
			return s.count >= uint64(tasks)
		})
		if err != nil {
			return err
		}
		b.report.DrainPerS, err = rate(whileBusy(samples, uint64(tasks)))
		return err
	})
	err := group.Wait()
	spent(uint64(tasks))
	return err
}

// whileBusy drops the samples that were taken after the backlog ran out, because they would
// understate the rate. It keeps at least three.
func whileBusy(samples []sample, tasks uint64) []sample {
	for len(samples) > 3 && samples[len(samples)-1].count >= tasks {
		samples = samples[:len(samples)-1]
	}
	return samples
}
