package main

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
)

const (
	queue, kind  = "bench", "bench"
	payloadBytes = 200
	// maxInFlight bounds the memory of the load generator. Tasks that it delays are still timed from their scheduled send time.
	maxInFlight = 50_000
	// keptCallers bounds the idle callers, whose stacks the garbage collector must scan.
	keptCallers = 1000
	// drainTime is how long the last tasks may take to complete.
	drainTime = time.Minute
)

// numberedTask returns a task whose payload is its number followed by incompressible bytes.
func numberedTask(number int64) client.Args {
	payload := binary.BigEndian.AppendUint64(make([]byte, 0, payloadBytes), uint64(number))
	for len(payload) < payloadBytes {
		payload = binary.BigEndian.AppendUint64(payload, rand.Uint64())
	}
	return client.Raw(kind, payload)
}

func taskNumber(payload []byte) uint64 { return binary.BigEndian.Uint64(payload) }

// generator enqueues numbered tasks, one per call. Unlike the modes of package loadgen, it runs alongside other work on a queue that the
// benchmark controls, discards no warm-up, and measures latency from the scheduled send time.
type generator struct {
	client *client.Client
	acked  atomic.Int64
	// options, if not nil, returns the options of a task, including its queue.
	options func(number int64) []client.Option
}

func (g *generator) enqueue(ctx context.Context, number int64) error {
	options := []client.Option{client.Queue(queue)}
	if g.options != nil {
		options = g.options(number)
	}
	if _, err := g.client.Enqueue(ctx, numberedTask(number), options...); err != nil {
		return err
	}
	g.acked.Add(1)
	return nil
}

// saturate runs concurrent callers that enqueue as fast as they can for the given time. Each enqueues at least one task.
func (g *generator) saturate(ctx context.Context, callers int, length time.Duration) error {
	var next atomic.Int64
	start := time.Now()
	group, ctx := errgroup.WithContext(ctx)
	for range callers {
		group.Go(func() (err error) {
			for more := true; more; more = err == nil && time.Since(start) < length {
				err = g.enqueue(ctx, next.Add(1))
			}
			return err
		})
	}
	return group.Wait()
}

// offer sends rate tasks per second on a fixed schedule, without waiting for responses, until more returns false for the next task's
// number. It calls record concurrently with each task's latency, and returns when all tasks are acknowledged.
//
// Callers are reused, because starting a goroutine and growing its stack for each task would take CPU time from the server.
func (g *generator) offer(ctx context.Context, start time.Time, rate float64, more func(int64) bool, record func(time.Duration)) error {
	group, ctx := errgroup.WithContext(ctx)
	due := func(number int64) time.Time {
		return start.Add(time.Duration(float64(number) / rate * float64(time.Second)))
	}
	numbers := make(chan int64)
	var callers atomic.Int64
	call := func(number int64) error {
		defer callers.Add(-1)
		for ok := true; ok; number, ok = <-numbers {
			if err := g.enqueue(ctx, number); err != nil {
				return err
			}
			record(time.Since(due(number)))
			if callers.Load() > keptCallers {
				break
			}
		}
		return nil
	}
	group.SetLimit(maxInFlight)
	for number := int64(0); more(number) && ctx.Err() == nil; number++ {
		time.Sleep(time.Until(due(number)))
		select {
		case numbers <- number:
		default:
			callers.Add(1)
			group.Go(func() error { return call(number) })
		}
	}
	close(numbers)
	return group.Wait()
}

// consume runs a worker that passes each task to handle, until ctx is done. Cancellation is not an error.
func consume(ctx context.Context, c *client.Client, concurrency int, logger *slog.Logger, handle func(*worker.RawTask)) error {
	w, err := worker.New(c, worker.Config{Queues: map[string]int{queue: 1}, Concurrency: concurrency, Logger: logger})
	if err != nil {
		return err
	}
	w.HandleFunc(worker.AnyKind, func(_ context.Context, task *worker.RawTask) error {
		handle(task)
		return nil
	})
	if err := w.Run(ctx); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}
