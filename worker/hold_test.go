package worker_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

// giveKeys leases a task for each token, from first on. A key has the form queue/key.
func (s *fakeStream) giveKeys(first uint64, keys ...string) {
	s.t.Helper()
	m := &rowlockv1.WorkResponse{}
	for i, name := range keys {
		queue, key, _ := strings.Cut(name, "/")
		token := first + uint64(i)
		m.Tasks = append(m.Tasks, &rowlockv1.LeasedTask{Id: fmt.Sprint("task-", token), Token: token, Queue: queue, FairKey: key})
	}
	s.send(m)
}

// startHolder runs a worker whose handler holds the key of the lease with token 1, and completes all other tasks.
func startHolder(t *testing.T) *fakeStream {
	f, prefetch := startFake(t), 8
	run(t, f, worker.Config{Concurrency: 1, Prefetch: &prefetch}, func(w *worker.Worker) {
		w.HandleFunc(worker.AnyKind, func(_ context.Context, t *worker.RawTask) error {
			if t.Token == 1 {
				return fmt.Errorf("sync: %w", worker.HoldKey(time.Minute, "429"))
			}
			return nil
		})
	})
	s := f.accept(t)
	s.welcome(session, time.Minute, false)
	return s
}

// released returns the tokens, of those given, whose leases the worker releases.
func (s *fakeStream) released(tokens ...uint64) []uint64 {
	return slices.DeleteFunc(tokens, func(token uint64) bool { return !s.outcome(token).GetReleased() })
}

func TestHoldReleasesTheKeysPrefetchedTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startHolder(t)
		s.giveKeys(1, "q/acme", "q/acme", "q/globex", "other/acme", "q/", "q/acme")
		if o := s.outcome(1); o.GetSnoozedSeconds() != 60 || o.GetHoldKey().GetReason() != "429" {
			t.Errorf("got %v, want a snooze for 60 s that holds the key", o)
		}
		s.giveKeys(7, "q/acme", "q/globex") // they were leased before the outcome arrived
		if got, want := s.released(2, 3, 4, 5, 6, 7, 8), []uint64{2, 6, 7}; !slices.Equal(got, want) {
			t.Errorf("got the releases %v, want %v", got, want)
		}
		s.await("the hold precedes the releases", func(seen *seen) bool { return seen.order[0] == 1 })
		s.ack(1, 2, 3, 4, 5, 6, 7, 8)
		s.giveKeys(9, "q/acme") // an operator has lifted the hold
		if got := s.released(9); len(got) > 0 {
			t.Errorf("got the releases %v after the acknowledgement, want none", got)
		}
		s.ack(9)
	})
}

func TestHoldInAStepIsNoFailureAndIsNotReplayed(t *testing.T) {
	limited, journal := true, &workertest.Journal{}
	handler := func(ctx context.Context, _ *worker.RawTask) error {
		_, err := steps.Run(ctx, "call", func(context.Context) (bool, error) {
			if limited {
				return false, worker.HoldKey(time.Minute, "429")
			}
			return true, nil
		}, steps.MaxAttempts(1))
		return err
	}
	r := workertest.RunRaw(t, handler, "job", nil, workertest.UseJournal(journal))
	if want := (worker.Outcome{Kind: worker.Snoozed, Delay: time.Minute, HoldsKey: true, HoldReason: "429"}); fmt.Sprint(r.Outcome) != fmt.Sprint(want) {
		t.Errorf("got %+v, want %+v", r.Outcome, want)
	}
	limited = false
	if r = workertest.RunRaw(t, handler, "job", nil, workertest.UseJournal(journal)); r.Kind != worker.Completed {
		t.Errorf("after the hold: got %+v, want a completed task", r.Outcome)
	}
}
