package steps_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

// failsOnce returns a step that waits an hour for its second attempt, and counts its attempts.
func failsOnce(attempts *atomic.Int32) handlerFunc {
	return func(ctx context.Context) error {
		return steps.Exec(ctx, "sync", func(context.Context) error {
			if attempts.Add(1) == 1 {
				return errDeclined
			}
			return nil
		}, steps.MaxAttempts(2), steps.Backoff(hourly))
	}
}

func TestRetryWakesABackoffWhileAnotherBranchSleeps(t *testing.T) {
	for name, fork := range forks {
		t.Run(name, func(t *testing.T) {
			r, synced := newRig(t, client.Config{}), make(chan error, 10)
			var attempts atomic.Int32
			r.work(1, func(ctx context.Context, _ *worker.RawTask) error {
				return fork(ctx, func(ctx context.Context) error { return steps.Sleep(ctx, "trial", 3*day) }, func(ctx context.Context) error {
					err := failsOnce(&attempts)(ctx)
					if !errors.Is(err, steps.ErrSuspended) {
						synced <- err
					}
					return err
				})
			})
			id := r.add("job")
			r.until(id, "sleeping")
			changes, err := r.Retry(t.Context(), id)
			r.check(err)
			r.check(changes[0].Err)
			r.check(<-synced)
			r.until(id, "sleeping")
			entries, err := r.Steps(t.Context(), id)
			if r.check(err); summary(entries) != "trial:pending sync:done" {
				t.Errorf("got %s, want the step done and the sleep pending", summary(entries))
			}
		})
	}
}

func TestOnlyBackoffsAreMarked(t *testing.T) {
	marks := make(chan *bool, 10)
	r := newRig(t, onWrite(func(req *pb.WriteJournalRequest, send func() error) error {
		for _, w := range req.GetWrites() {
			if w.GetKind() == pb.JournalEntry_sleep {
				marks <- w.Backoff
			}
		}
		return send()
	}))
	r.work(1, func(ctx context.Context, _ *worker.RawTask) error {
		return errors.Join(steps.Sleep(ctx, "plain", 0), steps.Sleep(ctx, "own (retry)", 0), failsOnce(new(atomic.Int32))(ctx))
	})
	r.until(r.add("job"), "sleeping")
	if plain, own, backoff := <-marks, <-marks, <-marks; plain != nil || own == nil || *own || backoff == nil || !*backoff {
		t.Errorf("got the marks %v, %v and %v, want none, false and true", plain, own, backoff)
	}
}

func TestOwnSleepIsNotTheBackoffOfAStep(t *testing.T) {
	var attempts atomic.Int32
	r := run(t, func(ctx context.Context) error {
		_ = steps.Exec(ctx, "sync", func(context.Context) error { attempts.Add(1); return errDeclined }, steps.MaxAttempts(1))
		return steps.Sleep(ctx, "sync (retry)", time.Hour)
	})
	if expect(t, r, worker.Completed, "sync:failed sync (retry):done"); attempts.Load() != 1 {
		t.Errorf("got %d attempts, want 1", attempts.Load())
	}
}

func TestJournalWakesAndCompletesAFailingStep(t *testing.T) {
	for want, repair := range map[int32]func(*workertest.Journal) error{
		1: func(j *workertest.Journal) error { return j.CompleteStep("sync", nil) },
		2: func(j *workertest.Journal) error { j.Retry(); return nil },
	} {
		var (
			j        workertest.Journal
			attempts atomic.Int32
		)
		run(t, failsOnce(&attempts), workertest.UseJournal(&j), workertest.StopAtSuspension())
		err := repair(&j)
		r := run(t, failsOnce(&attempts), workertest.UseJournal(&j))
		if expect(t, r, worker.Completed, "sync:done"); err != nil || attempts.Load() != want || r.Elapsed != 0 {
			t.Errorf("got %v and %d attempts after %v, want %d at once", err, attempts.Load(), r.Elapsed, want)
		}
		if err := j.CompleteStep("sync", 1); !errors.Is(err, client.ErrState) {
			t.Errorf("got %v for a step that has succeeded, want ErrState", err)
		}
	}
}

func TestSuppliedResultIsEncryptedLikeARecordedOne(t *testing.T) {
	r := newRig(t, client.Config{Codec: newKeys(t)})
	r.work(1, func(ctx context.Context, t *worker.RawTask) error {
		pay, _ := steps.Candidate(ctx, "pay", func(context.Context) (string, error) { return "", errDeclined },
			steps.MaxAttempts(2), steps.Backoff(hourly))
		late, _ := steps.Timer(ctx, "late", day)
		if _, err := steps.First(ctx, "race", []steps.Handle{pay, late}); err != nil {
			return err
		}
		id, err := pay.Result(ctx)
		return errors.Join(err, t.SetResult(id))
	})
	id := r.add("job")
	r.until(id, "sleeping")
	r.check(r.CompleteStep(t.Context(), id, "pay", "by hand"))
	if got := string(r.until(id, "completed").Result); got != `"by hand"` {
		t.Errorf("got the result %s, want the supplied one", got)
	}
}
