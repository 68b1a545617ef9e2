package worker_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
)

// ofKind is a task without arguments.
type ofKind string

func (k ofKind) Kind() string { return string(k) }

// enqueue puts n tasks of a kind into a queue of the real server.
func enqueue(t *testing.T, c *client.Client, queue, kind string, n int) {
	t.Helper()
	for range n {
		if _, err := c.Enqueue(t.Context(), ofKind(kind), client.Queue(queue)); err != nil {
			t.Fatal(err)
		}
	}
}

// runOut runs a worker until it stops by itself, and returns the number of tasks that it ran.
func runOut(t *testing.T, c *client.Client, config worker.Config, handler worker.HandlerFunc) int {
	t.Helper()
	w, err := worker.New(c, config)
	if err != nil {
		t.Fatal(err)
	}
	var ran atomic.Int64
	w.HandleFunc("work", func(ctx context.Context, t *worker.RawTask) error {
		ran.Add(1)
		return handler(ctx, t)
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := w.Run(ctx); err != nil || ctx.Err() != nil {
		t.Fatalf("the worker ended with %v (%v)", err, ctx.Err())
	}
	return int(ran.Load())
}

func pending(t *testing.T, c *client.Client, queue string) int {
	t.Helper()
	q, err := c.Queues().Get(t.Context(), queue)
	if err != nil {
		t.Fatal(err)
	}
	return int(q.Pending)
}

// TestUntilEmpty checks that the worker runs all its tasks in every queue that matches its pattern, including tasks that a limit holds
// back. It must not wait for retries or for tasks of other kinds.
func TestUntilEmpty(t *testing.T) {
	c := connect()
	enqueue(t, c, "empty-1", "work", 20)
	enqueue(t, c, "empty-2", "work", 20)
	enqueue(t, c, "empty-2", "other", 1)
	if _, err := c.Queues().Set(t.Context(), "empty-1", client.QueueSettings{MaxRunning: 1}, "max_running"); err != nil {
		t.Fatal(err)
	}
	var failed atomic.Bool
	ran := runOut(t, c, worker.Config{Queues: map[string]int{"empty-*": 1}, UntilEmpty: true}, func(context.Context, *worker.RawTask) error {
		if failed.CompareAndSwap(false, true) {
			return worker.RetryAfter(errors.New("later"), time.Hour)
		}
		return nil
	})
	if ran != 40 || pending(t, c, "empty-1") != 0 || pending(t, c, "empty-2") != 1 {
		t.Errorf("it ran %d tasks, want 40; %d and %d are left, want 0 and 1", ran, pending(t, c, "empty-1"), pending(t, c, "empty-2"))
	}
}

// TestMaxTasks checks that the worker runs exactly MaxTasks tasks, and releases its prefetched tasks without counting attempts.
func TestMaxTasks(t *testing.T) {
	c := connect()
	enqueue(t, c, "most", "work", 50)
	ran := runOut(t, c, worker.Config{Queues: map[string]int{"most": 1}, MaxTasks: 7, Prefetch: new(20)}, func(context.Context, *worker.RawTask) error { return nil })
	if ran != 7 || pending(t, c, "most") != 43 {
		t.Errorf("it ran %d tasks, want 7; %d are left", ran, pending(t, c, "most"))
	}
	left := runOut(t, c, worker.Config{Queues: map[string]int{"most": 1}, MaxTasks: 100, UntilEmpty: true}, func(_ context.Context, task *worker.RawTask) error {
		if task.Attempt != 1 {
			t.Errorf("got attempt %d for a released task, want 1", task.Attempt)
		}
		return nil
	})
	if left != 43 {
		t.Errorf("the next worker ran %d tasks, want 43", left)
	}
}

// TestMaxRunning checks that a worker respects its concurrency limit for each queue.
func TestMaxRunning(t *testing.T) {
	c := connect()
	enqueue(t, c, "few-1", "work", 10)
	enqueue(t, c, "few-2", "work", 10)
	var begun atomic.Int64
	both := make(chan struct{})
	config := worker.Config{Name: "few", Queues: map[string]int{"few-*": 1}, MaxRunning: map[string]int{"few-*": 2}, UntilEmpty: true}
	runOut(t, c, config, func(ctx context.Context, _ *worker.RawTask) error {
		if begun.Add(1) == 4 {
			if info, tasks, err := c.Worker(ctx, "few"); err != nil || info.Running != 4 {
				t.Errorf("with two tasks of each of two queues it has %v (%v)", tasks, err)
			}
			close(both)
		}
		select {
		case <-both:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
}

// TestInvalidLimitsAreRefused checks the validation of MaxTasks and MaxRunning.
func TestInvalidLimitsAreRefused(t *testing.T) {
	for _, config := range []worker.Config{
		{MaxTasks: -1}, {MaxRunning: map[string]int{"mail": 1}},
		{Queues: map[string]int{"mail": 1}, MaxRunning: map[string]int{"mail": 0}},
	} {
		if _, err := worker.New(connect(), config); err == nil {
			t.Errorf("%+v was accepted, want an error", config)
		}
	}
}
