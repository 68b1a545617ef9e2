package loadgen

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"
)

const lifecycleProducers = 32

// lifecycle measures throughput while tasks are concurrently enqueued one at a time, run and
// completed.
func (b *bench) lifecycle(ctx context.Context) error {
	p := &producers{bench: b, limit: int64(b.Tasks), batch: 1}
	spent := b.meter(ctx)
	isOver := timeIsUp(time.Now().Add(b.Duration))
	group, ctx := errgroup.WithContext(ctx)
	working, stopWorking := context.WithCancel(ctx)
	stop := make(chan struct{})
	group.Go(func() error { return b.consume(working, done) })
	group.Go(func() error { return p.run(ctx, or(b.Producers, lifecycleProducers), stop) })
	group.Go(func() error {
		defer stopWorking()
		defer close(stop)
		samples, err := watch(ctx, b.completed, func(s sample) bool {
			b.Progress(string(b.Mode), int64(s.count), int64(b.Tasks))
			if b.Tasks > 0 {
				return s.count >= uint64(b.Tasks)
			}
			return isOver(s)
		})
		if err != nil {
			return err
		}
		b.report.LifecyclePerS, err = rate(samples)
		return err
	})
	err := group.Wait()
	spent(p.acked.Load())
	return err
}
