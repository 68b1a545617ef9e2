package steps_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

func failing(name string, err error, options ...steps.StepOption) func(context.Context) error {
	return func(ctx context.Context) error {
		return steps.Exec(ctx, name, func(context.Context) error { return err }, withOneAttempt(options)...)
	}
}

func TestStepBackoff(t *testing.T) {
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		backoff     client.BackoffPolicy
		err         error
		least, most time.Duration
	}{
		"default":     {client.BackoffPolicy{}, io.EOF, 3500 * time.Millisecond, 7 * time.Second},
		"formula":     {client.BackoffPolicy{Initial: time.Hour, Multiplier: 1e300, Maximum: day}, io.EOF, day, 49 * time.Hour},
		"daily":       {client.BackoffPolicy{Initial: day, Multiplier: 1000}, io.EOF, 3 * day / 2, 3 * day},
		"hourly":      {client.BackoffPolicy{Initial: time.Minute, Multiplier: 1000}, io.EOF, time.Hour, 121 * time.Minute},
		"delays":      {client.BackoffPolicy{Delays: []time.Duration{time.Minute, time.Hour}}, io.EOF, 121 * time.Minute, 121 * time.Minute},
		"retry after": {client.BackoffPolicy{}, worker.RetryAfter(io.EOF, time.Hour), 3 * time.Hour, 3 * time.Hour},
	} {
		r := run(t, failing("ship", c.err, steps.MaxAttempts(4), steps.Backoff(c.backoff)))
		if expect(t, r, worker.FailedForGood, "ship:failed"); r.Elapsed < c.least || r.Elapsed > c.most {
			t.Errorf("%s: waited %v", name, r.Elapsed)
		}
	}
}

func TestStepWaitsForItsRetry(t *testing.T) {
	var j workertest.Journal
	once := func(err error) workertest.Result {
		return run(t, failing("ship", err, steps.MaxAttempts(2)), workertest.UseJournal(&j), workertest.StopAtSuspension())
	}
	expect(t, run(t, func(ctx context.Context) error {
		return errors.Join(failing("ship", worker.Snooze(time.Hour), steps.MaxAttempts(2))(ctx), failing("cleanup", nil)(ctx))
	}), worker.Snoozed, "cleanup:done")
	expect(t, once(worker.Snooze(time.Hour)), worker.Snoozed, "")
	expect(t, once(io.EOF), worker.Suspended, "ship (retry):pending ship:failed")
	r := once(nil) // resumed early, as by another branch
	if expect(t, r, worker.Suspended, "ship (retry):pending ship:failed"); r.Steps[1].Error != "EOF" || r.Steps[1].Attempt != 1 {
		t.Errorf("recorded %q for attempt %d", r.Steps[1].Error, r.Steps[1].Attempt)
	}
	if err := j.RetryFromStep("ship"); err != nil {
		t.Fatal(err)
	}
	expect(t, once(nil), worker.Completed, "ship:done")
}

func TestInvalidRetriesFailPermanently(t *testing.T) {
	for _, handler := range []func(context.Context) error{
		failing("a", nil, steps.MaxAttempts(0)),
		failing("a", nil, steps.MaxAttempts(2), steps.Backoff(client.BackoffPolicy{Multiplier: 0.5})),
		failing("a", nil, steps.MaxAttempts(2), steps.Backoff(client.BackoffPolicy{Maximum: -1})),
		failing(strings.Repeat("a", 249), nil, steps.MaxAttempts(2)),
	} {
		expect(t, run(t, handler), worker.FailedForGood, "")
	}
}
