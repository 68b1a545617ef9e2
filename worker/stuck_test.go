package worker_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
)

func giveHanging(s *fakeStream, id string, token uint64) {
	s.send(&rowlockv1.WorkResponse{Tasks: []*rowlockv1.LeasedTask{{Id: id, Token: token, Kind: "hang", TimeoutSeconds: 0.001}}})
}

// runHanging starts a worker with one slot, whose hang handler ignores its context until release is closed.
func runHanging(t *testing.T, release <-chan struct{}, calls *atomic.Int32) (*running, *fakeStream) {
	f := startFake(t)
	w := run(t, f, worker.Config{Concurrency: 1}, func(w *worker.Worker) {
		w.SetStuckAfter(time.Millisecond)
		w.HandleFunc("hang", func(context.Context, *worker.RawTask) error {
			calls.Add(1)
			<-release
			return nil
		})
		w.HandleFunc("quick", func(context.Context, *worker.RawTask) error { return nil })
	})
	s := f.accept(t)
	s.welcome(session, time.Minute, false)
	return w, s
}

func TestStuckHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		release := make(chan struct{})
		w, s := runHanging(t, release, &calls)
		giveHanging(s, "x", 1)
		eventually.True(t, "the worker is unhealthy", func() bool { return errors.Is(w.Healthy(), worker.ErrStuck) && calls.Load() == 1 })

		giveHanging(s, "x", 2)
		if o := s.outcome(2); o.GetSnoozedSeconds() < 1 || calls.Load() != 1 {
			t.Errorf("the retry ended with %v after %d calls", o, calls.Load())
		}
		s.give("quick", 3)
		s.outcome(3)
		s.await("the slot is offered again", func(seen *seen) bool { return seen.capacity >= 1 })

		close(release)
		eventually.True(t, "the worker is healthy", func() bool { return w.Healthy() == nil })
		s.send(&rowlockv1.WorkResponse{Tasks: []*rowlockv1.LeasedTask{{Id: "x", Token: 4, Kind: "hang"}}})
		if o := s.outcome(4); o.GetSnoozedSeconds() != 0 || calls.Load() != 2 {
			t.Errorf("the next retry ended with %v after %d calls", o, calls.Load())
		}
		s.ack(2, 3, 4)
	})
}

func TestTooManyStuckHandlers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		release := make(chan struct{})
		defer close(release)
		w, s := runHanging(t, release, &calls)
		for i := range 16 {
			giveHanging(s, fmt.Sprint(i), uint64(i+1))
			eventually.True(t, "the handler is stuck", func() bool { return w.Stats().Stuck == i+1 })
		}
		s.await("goodbye", func(seen *seen) bool { return seen.goodbye })
		if err := receive(t, w.result); !errors.Is(err, worker.ErrStuck) {
			t.Errorf("Run returned %v", err)
		}
	})
}

// A handler that could crash the process at once must not run before the server knows that it has started.
func TestStartIsConfirmedFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startFake(t)
		var stream atomic.Pointer[fakeStream]
		known := make(chan bool, 1)
		run(t, f, worker.Config{Concurrency: 1}, func(w *worker.Worker) {
			w.HandleFunc(worker.AnyKind, func(_ context.Context, task *worker.RawTask) error {
				s := stream.Load()
				s.mu.Lock()
				defer s.mu.Unlock()
				known <- s.seen.started[task.Token]
				return nil
			})
		})
		s := f.accept(t)
		stream.Store(s)
		s.welcome(session, time.Minute, false)
		for i := range uint64(30) {
			task := []*rowlockv1.LeasedTask{{Kind: fmt.Sprint("new", i)}, {Kind: "k", Redelivered: true}, {Kind: "k", WorkerDeaths: 1}}[i%3]
			task.Id, task.Token = fmt.Sprint(i), i+1
			s.send(&rowlockv1.WorkResponse{Tasks: []*rowlockv1.LeasedTask{task}})
			if !receive(t, known) {
				t.Fatalf("%v ran before the server knew", task)
			}
			s.outcome(task.GetToken())
			s.ack(task.GetToken())
		}
	})
}
