package worker_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
)

// giveOneDeath leases a task that allows one worker death.
func (s *fakeStream) giveOneDeath(kind string, token uint64) {
	s.t.Helper()
	s.send(&rowlockv1.WorkResponse{Tasks: []*rowlockv1.LeasedTask{
		{Id: fmt.Sprint("task-", token), Token: token, Kind: kind, Attempt: 1, MaxAttempts: 1, MaxWorkerDeaths: new(uint32(1))},
	}})
}

// TestLostContactIsADeathOnlyAfterTheStart loses contact with a running task, one that waits for the confirmation of its start although
// its kind is quick, and a prefetched one. The worker then stops before the death is acknowledged.
func TestLostContactIsADeathOnlyAfterTheStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startFake(t)
		w := run(t, f, worker.Config{Concurrency: 2, Prefetch: new(1)}, func(w *worker.Worker) {
			w.HandleFunc("quick", func(context.Context, *worker.RawTask) error { return nil })
			w.HandleFunc("slow", func(ctx context.Context, _ *worker.RawTask) error { <-ctx.Done(); return ctx.Err() })
		})
		s := f.accept(t)
		s.welcome(session, 3*time.Second, false)
		s.give("quick", 1)
		s.outcome(1)
		s.ack(1)
		s.giveOneDeath("slow", 2)
		w.awaitBegun(s, 2)
		s.silence()
		s.giveOneDeath("quick", 3)
		s.giveOneDeath("slow", 4)
		time.Sleep(4 * time.Second)
		s = f.accept(t)
		s.end <- context.Canceled // its Hello may be from before the TTL had passed
		s = f.accept(t)
		if held := s.hello.GetHeld(); len(held) != 3 || !held[0].GetStarted() || slices.ContainsFunc(held[1:], (*rowlockv1.HeldLease).GetStarted) {
			t.Errorf("got %v, want three leases, of which only the first has started", held)
		}
		s.welcome(session, time.Minute, false)
		if running, unconfirmed, prefetched := s.outcome(2), s.outcome(3), s.outcome(4); running.GetCrashed() == "" ||
			!unconfirmed.GetReleased() || !prefetched.GetReleased() {
			t.Errorf("got %v, %v and %v, want one crashed and two released", running, unconfirmed, prefetched)
		}
		s.ack(3, 4)
		w.stop()
		receive(t, w.result)
		s.await("no goodbye, which would release the task", func(seen *seen) bool { return !seen.goodbye })
	})
}

// TestOneDeathStartIsConfirmedWithTheList checks that the servers can revoke the lease instead of confirming its start.
func TestOneDeathStartIsConfirmedWithTheList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startFake(t)
		run(t, f, worker.Config{Concurrency: 1}, func(w *worker.Worker) {
			w.HandleFunc("pay", func(context.Context, *worker.RawTask) error { return nil })
		})
		s := f.accept(t)
		s.welcome(session, time.Hour, false)
		s.giveOneDeath("pay", 1)
		s.outcome(1)
		s.await("a heartbeat that lists the start", func(seen *seen) bool {
			return slices.ContainsFunc(seen.beats, func(b *rowlockv1.Beat) bool {
				return slices.ContainsFunc(b.GetHeld(), (*rowlockv1.HeldLease).GetStarted)
			})
		})
	})
}
