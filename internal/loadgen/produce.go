package loadgen

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rowlock/rowlock/client"
)

// producers enqueue tasks until they are stopped or reach their limit.
type producers struct {
	bench *bench
	// limit is the total number of tasks to enqueue. Zero means no limit.
	limit int64
	// batch is the number of tasks per call. If it is 1, producers call Enqueue instead of
	// EnqueueMany.
	batch int
	// first is the sequence number of the first task.
	first uint64
	// options apply to every task, in addition to the queue.
	options []client.Option

	begun atomic.Int64  // the number of tasks for which a call has started
	acked atomic.Uint64 // the number of tasks that are durable
}

// run runs n producers. It returns an error if ctx is cancelled, but not if stop is closed.
func (p *producers) run(ctx context.Context, n int, stop <-chan struct{}) error {
	group, ctx := errgroup.WithContext(ctx)
	for i := range n {
		group.Go(func() error {
			c := p.bench.clients[i%len(p.bench.clients)]
			for {
				select {
				case <-stop:
					return nil
				default:
				}
				done, err := p.once(ctx, c)
				if done || err != nil {
					return err
				}
			}
		})
	}
	return group.Wait()
}

// once makes one enqueue call. done is true if the limit has been reached.
func (p *producers) once(ctx context.Context, c *client.Client) (done bool, err error) {
	if err := ctx.Err(); err != nil {
		return false, err
	}
	ctx = p.bench.enqueueContext(ctx)

	size := int64(p.batch)
	first := p.begun.Add(size) - size
	if p.limit > 0 {
		size = min(size, p.limit-first)
		if size <= 0 {
			return true, nil
		}
	}
	options := append([]client.Option{client.Queue(p.bench.queue)}, p.options...)
	if p.batch == 1 {
		if _, err := c.Enqueue(ctx, p.bench.args(p.first+uint64(first)), options...); err != nil {
			return false, err
		}
		p.acked.Add(1)
		return false, nil
	}
	tasks := make([]client.NewTask, size)
	for i := range tasks {
		tasks[i] = client.NewTask{Args: p.bench.args(p.first + uint64(first) + uint64(i)), Options: options}
	}
	if _, err := c.EnqueueMany(ctx, tasks); err != nil {
		return false, err
	}
	p.acked.Add(uint64(size))
	return false, nil
}

// kind is the kind of all benchmark tasks.
const kind = "bench"

func (b *bench) args(sequence uint64) client.Args {
	return client.Raw(kind, payload(b.PayloadBytes, sequence))
}

// produce runs producers for the duration, or until they have enqueued the configured number of
// tasks, and returns their rate.
func (b *bench) produce(ctx context.Context, n, batch int) (float64, error) {
	p := &producers{bench: b, limit: int64(b.Tasks), batch: batch}
	spent := b.meter(ctx)
	isOver := timeIsUp(time.Now().Add(b.Duration))
	stop := make(chan struct{})
	finished := make(chan struct{})
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error {
		defer close(finished)
		return p.run(ctx, n, stop)
	})
	var perSecond float64
	group.Go(func() error {
		defer close(stop)
		samples, err := watch(ctx, func(context.Context) (uint64, error) { return p.acked.Load(), nil }, func(s sample) bool {
			b.Progress(string(b.Mode), int64(s.count), int64(b.Tasks))
			select {
			case <-finished:
				return true
			default:
				return b.Tasks == 0 && isOver(s)
			}
		})
		if err != nil {
			return err
		}
		perSecond, err = rate(samples)
		return err
	})
	err := group.Wait()
	spent(p.acked.Load())
	return perSecond, err
}

// fill enqueues tasks in batches.
func (b *bench) fill(ctx context.Context, tasks int) error {
	return b.prepare(ctx, &producers{bench: b, limit: int64(tasks), batch: b.Batch})
}

// prepare runs producers until they have enqueued their tasks.
func (b *bench) prepare(ctx context.Context, p *producers) error {
	tasks := p.limit
	stop := make(chan struct{})
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error {
		defer close(stop)
		return p.run(ctx, fillers, nil)
	})
	group.Go(func() error {
		_, err := watch(ctx, func(context.Context) (uint64, error) { return p.acked.Load(), nil }, func(s sample) bool {
			b.Progress(string(b.Mode)+": enqueue", int64(s.count), tasks)
			select {
			case <-stop:
				return true
			default:
				return false
			}
		})
		return err
	})
	return group.Wait()
}

// fillers is the number of producers that build a backlog.
const fillers = 4
