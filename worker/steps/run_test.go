package steps_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

type CardError struct{ details any }

func (*CardError) Error() string       { return "declined" }
func (*CardError) ErrorCode() string   { return "card_declined" }
func (e *CardError) ErrorDetails() any { return e.details }

func TestFinalFailureIsPlainDataAtEveryReplay(t *testing.T) {
	card := steps.StepFailedError{Name: "pay", Message: "charge: declined", Type: "steps_test.CardError", Code: "card_declined"}
	detailed := card
	detailed.Details = `{"left":3}`
	for name, c := range map[string]struct {
		err  error
		want steps.StepFailedError
	}{
		"details":       {&CardError{map[string]int{"left": 3}}, detailed},
		"permanent":     {worker.Permanent(&CardError{}), card},
		"large details": {&CardError{strings.Repeat("x", 20_000)}, card},
		"not JSON":      {&CardError{make(chan int)}, card},
		"sentinel":      {io.EOF, steps.StepFailedError{Name: "pay", Message: "charge: EOF"}},
	} {
		t.Run(name, func(t *testing.T) {
			calls, seen := 0, 0
			isCard := func(err error) bool {
				_, ok := errors.AsType[*CardError](err)
				return ok
			}
			r := run(t, func(ctx context.Context) error {
				pay := func(context.Context) error { calls++; return fmt.Errorf("charge: %w", c.err) }
				err := steps.Exec(ctx, "pay", pay, steps.Final(io.EOF), steps.FinalIf(isCard))
				if got, _ := errors.AsType[*steps.StepFailedError](err); got == nil || *got != c.want {
					t.Errorf("got %#v, want %#v", got, c.want)
				}
				seen++
				return steps.Sleep(ctx, "replay", time.Hour)
			})
			if expect(t, r, worker.Completed, "pay:failed replay:done"); calls != 1 || seen != 2 {
				t.Errorf("got %d calls and %d failures, want 1 and 2", calls, seen)
			}
		})
	}
}

func TestRunTimesOut(t *testing.T) {
	hang := func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
	r := run(t, func(ctx context.Context) error {
		return steps.Exec(ctx, "hang", hang, steps.Timeout(time.Millisecond), steps.MaxAttempts(1))
	})
	if got, _ := errors.AsType[*steps.StepFailedError](r.Err); !errors.Is(r.Err, steps.ErrStepTimeout) || got.Code != "timeout" {
		t.Errorf("got %v, want a step's timeout", r.Err)
	}
}

// TestRunHasTheBackoffOfItsTask also checks that progress, which raises a lease's max_attempts, does not add attempts to a step.
func TestRunHasTheBackoffOfItsTask(t *testing.T) {
	r := newRig(t, client.Config{})
	calls := make(chan struct{}, 10)
	r.work(1, func(ctx context.Context, t *worker.RawTask) error {
		if err := steps.Exec(ctx, fmt.Sprint("progress", t.Attempt), func(context.Context) error { return nil }); t.Attempt == 1 {
			return errors.Join(err, io.EOF)
		}
		return steps.Exec(ctx, "ship", func(context.Context) error { calls <- struct{}{}; return io.EOF })
	})
	r.until(r.add("job", client.MaxAttempts(2), client.Backoff(quick)), "dead_letter")
	if len(calls) != 2 {
		t.Errorf("got %d calls, want 2", len(calls))
	}

	const day = 24 * time.Hour
	id := r.add("job", client.MaxAttempts(2), client.Backoff(client.BackoffPolicy{Delays: []time.Duration{day}}))
	r.until(id, "scheduled")
	_, err := r.Retry(t.Context(), id)
	r.check(err)
	r.until(id, "sleeping")
	list, err := r.Steps(t.Context(), id)
	r.check(err)
	if sleep := list[2]; sleep.Deadline.Sub(sleep.StartedAt) != day {
		t.Errorf("got %+v, want a sleep of a day", sleep)
	}
}

func TestCancelledStepMayStillSucceed(t *testing.T) {
	var j workertest.Journal
	r := run(t, func(ctx context.Context) error {
		err := steps.Exec(ctx, "charge", func(ctx context.Context) error {
			j.Cancel(time.Hour)
			if cause := context.Cause(ctx); !errors.Is(cause, steps.ErrTaskCancelled) {
				t.Errorf("got the cause %v, want ErrTaskCancelled", cause)
			}
			return nil
		})
		return errors.Join(err, steps.Exec(ctx, "ship", func(context.Context) error { return nil }))
	}, workertest.UseJournal(&j))
	expect(t, r, worker.Completed, "charge:done ship:cancelled")
}

func TestCancellationSparesAShieldedStep(t *testing.T) {
	var j workertest.Journal
	r := run(t, func(ctx context.Context) error {
		return steps.Shield(ctx, func() error {
			return steps.Exec(ctx, "refund", func(ctx context.Context) error { j.Cancel(time.Hour); return ctx.Err() })
		})
	}, workertest.UseJournal(&j))
	expect(t, r, worker.Completed, "refund:done")
}

func TestReplayedSavesAreHeld(t *testing.T) {
	var j workertest.Journal
	stored := func(read bool, stages ...string) string {
		var during string
		run(t, func(ctx context.Context) error {
			stage, err := steps.Checkpoint(ctx, "stage", "")
			if read {
				stage.Value()
			}
			for _, s := range stages {
				err = errors.Join(err, stage.Save(ctx, s))
				during += strings.Trim(string(j.Steps()[0].Value), `"`)
			}
			return err
		}, workertest.UseJournal(&j))
		last := j.Steps()[0]
		return fmt.Sprint(during, " ", string(last.Value), " ", last.Revision)
	}
	for i, c := range []struct{ got, want string }{
		{stored(false, "a", "b"), `ab "b" 2`},
		{stored(false, "a", "b"), `bb "b" 2`},
		{stored(false, "a", "b", "c"), `bbc "c" 3`},
		{stored(false, "x"), `c "x" 4`},
		{stored(true, "a"), `a "a" 5`},
	} {
		if c.got != c.want {
			t.Errorf("attempt %d: got %s, want %s", i+1, c.got, c.want)
		}
	}
}
