package steps_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

func TestSleepUntil(t *testing.T) {
	r := run(t, func(ctx context.Context) error {
		return errors.Join(steps.SleepUntil(ctx, "past", time.Time{}), steps.SleepUntil(ctx, "due", time.Now().Add(48*time.Hour)))
	})
	if expect(t, r, worker.Completed, "past:done due:done"); r.Elapsed.Round(time.Hour) != 48*time.Hour {
		t.Errorf("slept for %v, want 48 h", r.Elapsed)
	}
}

func TestRecordedStepIgnoresInvalidOptions(t *testing.T) {
	j := workertest.UseJournal(&workertest.Journal{})
	expect(t, run(t, failing("a", nil), j), worker.Completed, "a:done")
	expect(t, run(t, failing("a", nil, steps.Timeout(-1)), j), worker.Completed, "a:done")
}

// TestLoopLosesNoMessage forgets, in every turn, a receive whose message the handler has not read.
func TestLoopLosesNoMessage(t *testing.T) {
	var tr trace
	r := run(t, func(ctx context.Context) error {
		turn, err := steps.Checkpoint(ctx, "turn", 0)
		for err == nil {
			var item string
			if item, err = steps.Receive[string](ctx, "turn/item", "cart", time.Hour); err != nil {
				break
			}
			_, _ = steps.Message[string](ctx, "turn/unread", "cart", 0)
			tr.note(item + "=" + strings.TrimLeft(steps.IdempotencyKey(ctx, "turn/add"), "0"))
			err = turn.Save(ctx, turn.Value()+1, steps.Forget("turn/"))
		}
		return err
	}, workertest.Send("cart", "a"), workertest.Send("cart", "b"), workertest.SendAfter(time.Minute, "cart", "c"))
	tr.expect(t, r, worker.FailedForGood, "a=1/turn/add b=1.1/turn/add c=1.2/turn/add")
}

func TestFirstSeesSignalFromThisAttempt(t *testing.T) {
	var tr trace
	j := &workertest.Journal{}
	r := run(t, func(ctx context.Context) error {
		stop, _ := steps.Signal[string](ctx, "stop", 0)
		for i := range 5 {
			if i == 1 {
				_, _ = j.Signal("stop", "enough")
			}
			now, _ := steps.Timer(ctx, fmt.Sprint("now/", i), 0)
			if winner, err := steps.First(ctx, fmt.Sprint("check/", i), []steps.Handle{stop, now}, steps.Keep()); err != nil || winner == stop {
				why, err := stop.Result(ctx)
				tr.note(fmt.Sprint(i, why))
				return err
			}
		}
		return nil
	}, workertest.UseJournal(j))
	tr.expect(t, r, worker.Completed, "1enough")
}

func TestCancelledHandleNeverWins(t *testing.T) {
	var tr trace
	r := run(t, func(ctx context.Context) error {
		cancel, _ := steps.Signal[int](ctx, "cancel", 0)
		for i := range 2 {
			month, _ := steps.Timer(ctx, fmt.Sprint("month/", i), time.Hour)
			if winner, err := steps.First(ctx, fmt.Sprint("wait/", i), []steps.Handle{cancel, month}); err != nil {
				return err
			} else if winner == cancel {
				tr.note("cancelled")
			}
		}
		_, err := steps.First(ctx, "last", []steps.Handle{cancel})
		return err
	})
	if tr.expect(t, r, worker.FailedForGood, ""); !strings.Contains(r.Err.Error(), "keep") {
		t.Errorf("the error is %q, want it to name keep", r.Err)
	}
}

func TestGracefulCancel(t *testing.T) {
	for name, c := range map[string]struct {
		work  func(context.Context, *trace, *workertest.Journal) error
		trace string
	}{
		"in a wait": {func(ctx context.Context, _ *trace, _ *workertest.Journal) error {
			return steps.Sleep(ctx, "nap", time.Hour)
		}, ""},
		"in a race": {func(ctx context.Context, _ *trace, _ *workertest.Journal) error {
			timer, _ := steps.Timer(ctx, "nap", time.Hour)
			_, err := steps.First(ctx, "race", []steps.Handle{timer})
			return err
		}, ""},
		"in a backoff": {func(ctx context.Context, tr *trace, _ *workertest.Journal) error {
			return tr.step(ctx, "ship", 9, steps.MaxAttempts(9), steps.Backoff(hourly))
		}, "ship "},
		"while running": {func(ctx context.Context, tr *trace, j *workertest.Journal) error {
			_ = steps.Exec(ctx, "pack", func(context.Context) error { j.Cancel(time.Hour); return nil })
			return tr.step(ctx, "ship", 0)
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			var tr trace
			j := &workertest.Journal{}
			r := run(t, func(ctx context.Context) error {
				_ = tr.step(ctx, "charge", 0)
				err := c.work(ctx, &tr, j)
				if errors.Is(err, steps.ErrTaskCancelled) {
					return errors.Join(err, steps.Sleep(ctx, "replay", time.Second), tr.step(ctx, "refund", 0))
				}
				return err
			}, workertest.UseJournal(j), workertest.CancelAfter(time.Minute, time.Hour))
			if tr.expect(t, r, worker.Completed, "charge "+c.trace+"refund"); !r.Cancelled {
				t.Error("the task completed, want it cancelled")
			}
		})
	}
}

func TestGracePeriodEnds(t *testing.T) {
	r := run(t, func(ctx context.Context) error {
		_ = failing("charge", nil)(ctx)
		_ = steps.Sleep(ctx, "nap", time.Hour)
		return steps.Sleep(ctx, "compensate", time.Hour)
	}, workertest.CancelAfter(time.Minute, time.Minute))
	if expect(t, r, worker.Suspended, "charge:done nap:cancelled compensate:cancelled"); !r.Cancelled || r.Elapsed != 2*time.Minute {
		t.Errorf("cancelled: %t after %v, want after 2 minutes", r.Cancelled, r.Elapsed)
	}
}
