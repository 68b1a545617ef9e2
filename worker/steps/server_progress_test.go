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
)

func TestCallerWaitsForAnEncryptedCheckpoint(t *testing.T) {
	r := newRig(t, client.Config{Codec: newKeys(t)})
	r.work(1, func(ctx context.Context, _ *worker.RawTask) error {
		status, err := steps.Checkpoint(ctx, "status", "")
		if err != nil {
			return err
		}
		return status.Save(ctx, "paid")
	})
	id := r.add("order")
	saved, err := r.WaitForCheckpoint(t.Context(), id, "status", 0)
	r.check(err)
	var status string
	if r.check(saved.Decode(&status)); status != "paid" {
		t.Errorf("got %q, want paid", status)
	}
	if _, err := r.WaitForCheckpoint(t.Context(), id, "status", saved.Number); !errors.Is(err, client.ErrTaskEnded) {
		t.Errorf("waiting for a change: got %v, want ErrTaskEnded", err)
	}
	if _, err := r.WaitForCheckpoint(t.Context(), id, "", 0); !errors.Is(err, client.ErrInvalid) {
		t.Errorf("without a name: got %v, want ErrInvalid", err)
	}
}

func TestEachAttemptOfAStepIsLoggedAndCountedOnce(t *testing.T) {
	r, lines := newRig(t, client.Config{}), make(failureLog, 10)
	r.log = lines
	r.work(1, func(ctx context.Context, _ *worker.RawTask) error {
		return steps.Exec(ctx, "charge", func(context.Context) error { return io.EOF },
			steps.MaxAttempts(3), steps.Backoff(client.BackoffPolicy{Delays: []time.Duration{time.Millisecond}}))
	})
	task := r.until(r.add("job"), "dead_letter")
	for _, want := range []string{"step_attempt=1 for_good=false", "step_attempt=2 for_good=false", "step_attempt=3 for_good=true"} {
		if line := <-lines; !strings.Contains(line, "error=EOF step=charge "+want) {
			t.Errorf("logged %q, want %q", line, want)
		}
	}
	queue, err := r.Queues().Get(t.Context(), r.queue)
	r.check(err)
	if len(task.StepErrors) != 2 || len(task.Errors) != 1 || queue.FailedAttemptsTotal != 3 {
		t.Errorf("got the errors %v and %v, and %d failed attempts, want 2, 1 and 3", task.StepErrors, task.Errors, queue.FailedAttemptsTotal)
	}
}
