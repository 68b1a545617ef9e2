package worker_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
)

// giveTimed leases one task with a timeout.
func (s *fakeStream) giveTimed(kind string, token uint64, timeout time.Duration) {
	s.send(&rowlockv1.WorkResponse{Tasks: []*rowlockv1.LeasedTask{
		{Id: fmt.Sprintf("task-%d", token), Token: token, Kind: kind, TimeoutSeconds: timeout.Seconds()},
	}})
}

// prefetching returns a worker that has run enough quick tasks to prefetch. Its slow tasks run until they are stopped.
func prefetching(t *testing.T, config worker.Config) (*running, *fakeStream) {
	f := startFake(t)
	config.GracePeriod = -1
	w := run(t, f, config, func(w *worker.Worker) {
		w.HandleFunc("quick", func(context.Context, *worker.RawTask) error { return nil })
		w.HandleFunc("slow", func(ctx context.Context, _ *worker.RawTask) error {
			<-ctx.Done()
			return ctx.Err()
		})
	})
	s := f.accept(t)
	s.welcome(session, time.Minute, false)
	for token := uint64(100); token < 110; token++ {
		s.give("quick", token)
		s.outcome(token)
		s.ack(token)
	}
	s.await("prefetch", func(seen *seen) bool { return seen.capacity > config.Concurrency })
	return w, s
}

func TestTaskBehindASlowOneIsReturned(t *testing.T) {
	for name, c := range map[string]struct {
		prefetch *int
		timeout  time.Duration
		wait     time.Duration
		capacity int
	}{
		"automatic":     {wait: 50 * time.Millisecond, capacity: 1},
		"short timeout": {timeout: 200 * time.Millisecond, wait: 20 * time.Millisecond, capacity: 1},
		"explicit":      {prefetch: new(3), wait: time.Second, capacity: 4},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, s := prefetching(t, worker.Config{Concurrency: 1, Prefetch: c.prefetch})
				s.giveTimed("slow", 1, 0)
				w.awaitBegun(s, 1)
				leased := time.Now()
				s.giveTimed("quick", 2, c.timeout)
				if o := s.outcome(2); !o.GetReleased() || !o.GetUnstarted() {
					t.Errorf("got %v, want released as unstarted", o)
				}
				s.await("the capacity", func(seen *seen) bool { return seen.capacity == c.capacity })
				if got := time.Since(leased).Round(10 * time.Millisecond); got != c.wait {
					t.Errorf("returned after %v, want %v", got, c.wait)
				}
			})
		})
	}
}

func TestLaterTasksDoNotOvertakeAReturnedOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, s := prefetching(t, worker.Config{Concurrency: 1})
		s.giveTimed("slow", 1, 0)
		s.giveTimed("quick", 2, 0)
		time.Sleep(30 * time.Millisecond)
		s.giveTimed("quick", 3, 0)
		s.outcome(2)
		if got := w.Stats().Waiting; got != 0 {
			t.Errorf("%d tasks are still waiting", got)
		}
	})
}

func TestWaitForAConfirmationIsNotHandlerTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, s := prefetching(t, worker.Config{Concurrency: 1})
		s.silence()
		s.giveTimed("slow", 1, 0)
		s.giveTimed("quick", 2, 0)
		time.Sleep(900 * time.Millisecond)
		if got := w.Stats().Waiting; got != 1 {
			t.Errorf("%d tasks are waiting, want 1", got)
		}
	})
}

func TestShutdownUndoesOnlyLeasesWhoseHandlerWasNotCalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const called, unconfirmed, prefetched, late = 1, 2, 3, 4
		w, s := prefetching(t, worker.Config{Concurrency: 2})
		s.giveTimed("slow", called, 0)
		w.awaitBegun(s, called)
		s.silence()
		s.giveTimed("slow", unconfirmed, 0)
		s.giveTimed("slow", prefetched, 0)
		time.Sleep(10 * time.Millisecond)
		w.stop()
		s.outcome(called)
		s.giveTimed("slow", late, 0)
		for _, token := range []uint64{called, unconfirmed, prefetched, late} {
			if o := s.outcome(token); !o.GetReleased() || o.GetUnstarted() != (token != called) {
				t.Errorf("got %v", o)
			}
		}
	})
}
