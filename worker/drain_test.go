package worker_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
)

// TestShutdownFinishesRunningTasks checks that a stopping worker lets handlers finish, releases prefetched tasks, and says goodbye once
// every outcome is acknowledged.
func TestShutdownFinishesRunningTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startFake(t)
		release := make(chan struct{})
		prefetch := 4
		logs := &logBuffer{}
		w := run(t, f, worker.Config{Concurrency: 1, Prefetch: &prefetch, Logger: slog.New(slog.NewTextHandler(logs, nil))}, func(w *worker.Worker) {
			w.HandleFunc("slow", func(ctx context.Context, _ *worker.RawTask) error { <-release; return ctx.Err() })
		})
		s := f.accept(t)
		s.welcome(session, time.Minute, false)
		s.await("the fixed prefetch is asked for", func(seen *seen) bool { return seen.capacity == 5 })
		s.give("slow", 1, 2, 3)
		w.awaitBegun(s, 1)
		w.stop()
		s.await("no capacity", func(seen *seen) bool { return seen.capacity == 0 })
		if !s.outcome(2).GetReleased() || !s.outcome(3).GetReleased() {
			t.Errorf("prefetched tasks were not released")
		}
		s.give("slow", 4) // already in transit
		if !s.outcome(4).GetReleased() {
			t.Errorf("a late task was not released")
		}
		close(release)
		if o := s.outcome(1); o.GetReleased() || o.GetFailed() != nil {
			t.Errorf("the running task was not allowed to finish: %v", o)
		}
		s.await("no goodbye before the acknowledgements", func(seen *seen) bool { return !seen.goodbye })
		s.ack(1, 2, 3, 4)
		s.await("goodbye", func(seen *seen) bool { return seen.goodbye })
		s.end <- nil
		if err := receive(t, w.result); err != nil {
			t.Errorf("Run returned %v", err)
		}
		if logs.line("shutting down", "running=1") == "" {
			t.Error("the worker did not log what it was waiting for")
		}
	})
}

// TestShutdownReleasesTasksAfterGracePeriod checks that remaining handlers are cancelled with ErrShutdown, and that their tasks are
// released unless they complete.
func TestShutdownReleasesTasksAfterGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startFake(t)
		cause := make(chan error, 1)
		w := run(t, f, worker.Config{GracePeriod: 10 * time.Millisecond}, func(w *worker.Worker) {
			w.HandleFunc("slow", func(ctx context.Context, _ *worker.RawTask) error {
				<-ctx.Done()
				cause <- context.Cause(ctx)
				return ctx.Err()
			})
			w.HandleFunc("done", func(ctx context.Context, t *worker.RawTask) error {
				<-ctx.Done()
				return t.SetResult("all the same")
			})
		})
		s := f.accept(t)
		s.welcome(session, time.Minute, false)
		s.give("slow", 1)
		s.give("done", 2)
		w.awaitBegun(s, 1, 2)
		w.stop()
		if err := receive(t, cause); !errors.Is(err, worker.ErrShutdown) {
			t.Errorf("cancelled with %v, want ErrShutdown", err)
		}
		if o := s.outcome(1); !o.GetReleased() {
			t.Errorf("got %v, want released", o)
		}
		if o := s.outcome(2); string(o.GetCompleted()) != `"all the same"` {
			t.Errorf("got %v, want completed", o)
		}
		s.ack(1, 2)
		s.await("goodbye", func(seen *seen) bool { return seen.goodbye })
		s.end <- nil
		if err := receive(t, w.result); err != nil {
			t.Errorf("Run returned %v", err)
		}
	})
}

// TestShutdownWithoutServer checks that a disconnected worker still stops, and reports its unacknowledged outcomes.
func TestShutdownWithoutServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startFake(t)
		w := run(t, f, worker.Config{GracePeriod: -1}, func(w *worker.Worker) {
			w.HandleFunc("quick", func(context.Context, *worker.RawTask) error { return nil })
		})
		s := f.accept(t)
		s.welcome(session, time.Minute, false)
		s.give("quick", 1)
		s.outcome(1)
		f.stop()
		w.stop()
		if err := receive(t, w.result); err == nil || !strings.Contains(err.Error(), "1 outcomes were not acknowledged") {
			t.Errorf("Run returned %v", err)
		}
	})
}

// TestDrainedByOperator checks that a drained worker releases prefetched tasks, lets handlers run beyond the grace period, says goodbye
// once every outcome is acknowledged, and returns ErrDrained.
func TestDrainedByOperator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startFake(t)
		release := make(chan struct{})
		prefetch := 4
		w := run(t, f, worker.Config{Concurrency: 1, Prefetch: &prefetch, GracePeriod: -1}, func(w *worker.Worker) {
			w.HandleFunc("slow", func(ctx context.Context, _ *worker.RawTask) error {
				select {
				case <-release:
				case <-ctx.Done():
				}
				return ctx.Err()
			})
		})
		s := f.accept(t)
		s.welcome(session, time.Minute, false)
		s.give("slow", 1, 2)
		w.awaitBegun(s, 1)
		s.send(&rowlockv1.WorkResponse{Drain: true})
		s.await("no capacity", func(seen *seen) bool { return seen.capacity == 0 })
		s.send(&rowlockv1.WorkResponse{Drain: true})
		if !s.outcome(2).GetReleased() {
			t.Errorf("a prefetched task was not released")
		}
		close(release)
		if o := s.outcome(1); o.GetReleased() || o.GetFailed() != nil {
			t.Errorf("the running task was not allowed to finish: %v", o)
		}
		s.await("no goodbye before the acknowledgements", func(seen *seen) bool { return !seen.goodbye })
		s.ack(1, 2)
		s.await("goodbye", func(seen *seen) bool { return seen.goodbye })
		s.end <- nil
		if err := receive(t, w.result); !errors.Is(err, worker.ErrDrained) {
			t.Errorf("Run returned %v", err)
		}
	})
}
