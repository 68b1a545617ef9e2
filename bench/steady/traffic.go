package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
)

const (
	queue        = "steady"
	payloadBytes = 200
	concurrency  = 64
	// maxInFlight bounds the memory of the load generator. Tasks that it delays are still timed from their scheduled send time.
	maxInFlight = 50_000
	// keptCallers bounds the idle callers, whose stacks the garbage collector must scan.
	keptCallers = 1000
	// drainTime is how long the last tasks may take to complete.
	drainTime = time.Minute
)

// traffic enqueues numbered tasks and records which of them ran.
type traffic struct {
	client            *client.Client
	acked, ran, again atomic.Int64
	seen              []atomic.Uint64 // one bit per task

	mu        sync.Mutex
	latencies histogram
}

func newTraffic(c *client.Client, tasks int64) *traffic {
	return &traffic{client: c, seen: make([]atomic.Uint64, tasks/64+1)}
}

// enqueue sends a task whose payload is its number and incompressible bytes.
func (t *traffic) enqueue(ctx context.Context, number int64) error {
	payload := binary.BigEndian.AppendUint64(make([]byte, 0, payloadBytes), uint64(number))
	for len(payload) < payloadBytes {
		payload = binary.BigEndian.AppendUint64(payload, rand.Uint64())
	}
	if _, err := t.client.Enqueue(ctx, client.Raw("bench", payload), client.Queue(queue)); err != nil {
		return err
	}
	t.acked.Add(1)
	return nil
}

func (t *traffic) handle(_ context.Context, task *worker.RawTask) error {
	number := binary.BigEndian.Uint64(task.Payload)
	if bit := uint64(1) << (number % 64); t.seen[number/64].Or(bit)&bit == 0 {
		t.ran.Add(1)
	} else {
		t.again.Add(1)
	}
	return nil
}

// withWorker runs a worker while produce runs, and then until every acknowledged task has completed.
func (t *traffic) withWorker(ctx context.Context, produce func(context.Context) error) error {
	w, err := worker.New(t.client, worker.Config{
		Queues: map[string]int{queue: 1}, Concurrency: concurrency, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		return err
	}
	w.HandleFunc(worker.AnyKind, t.handle)
	group, ctx := errgroup.WithContext(ctx)
	working, stop := context.WithCancel(ctx)
	group.Go(func() error {
		if err := w.Run(working); !errors.Is(err, context.Canceled) {
			return err
		}
		return nil
	})
	group.Go(func() error {
		defer stop()
		if err := produce(ctx); err != nil {
			return err
		}
		return t.awaitCompletion(ctx, drainTime)
	})
	return group.Wait()
}

// awaitCompletion waits until the handlers and the server both account for exactly the acknowledged tasks.
func (t *traffic) awaitCompletion(ctx context.Context, limit time.Duration) error {
	for start := time.Now(); ; time.Sleep(20 * time.Millisecond) {
		q, err := t.client.Queues().Get(ctx, queue)
		if err != nil {
			return err
		}
		acked, ran := t.acked.Load(), t.ran.Load()
		if ran == acked && int64(q.CompletedTotal) == acked {
			return nil
		}
		if time.Since(start) >= limit {
			return fmt.Errorf("tasks are lost or duplicated: %d acknowledged, %d ran, %d completed", acked, ran, q.CompletedTotal)
		}
	}
}

// offer sends tasks on a fixed schedule, without waiting for responses, and times each from its scheduled send time. Callers are reused:
// starting a goroutine and growing its stack for each task would take CPU time from the server.
func (t *traffic) offer(ctx context.Context, start time.Time, tasks int64, rate float64) error {
	group, ctx := errgroup.WithContext(ctx)
	due := func(number int64) time.Time {
		return start.Add(time.Duration(float64(number) / rate * float64(time.Second)))
	}
	numbers := make(chan int64)
	var callers atomic.Int64
	call := func(number int64) error {
		defer callers.Add(-1)
		for more := true; more; number, more = <-numbers {
			if err := t.enqueue(ctx, number); err != nil {
				return err
			}
			t.record(time.Since(due(number)))
			if callers.Load() > keptCallers {
				break
			}
		}
		return nil
	}
	group.SetLimit(maxInFlight)
	for number := int64(0); number < tasks && ctx.Err() == nil; number++ {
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

func (t *traffic) record(latency time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.latencies.add(latency)
}

// takeLatencies returns the latencies of the responses since the previous call.
func (t *traffic) takeLatencies() *histogram {
	t.mu.Lock()
	defer t.mu.Unlock()
	taken := t.latencies
	t.latencies = histogram{}
	return &taken
}
