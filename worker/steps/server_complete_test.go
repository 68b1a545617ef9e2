package steps_test

import (
	"context"
	"errors"
	"math"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

func TestOperatorCompletesTheStepOfADeadLetter(t *testing.T) {
	type payment struct{ ID string }
	r := newRig(t, client.Config{Codec: newKeys(t)})
	var runs atomic.Int32
	r.work(1, func(ctx context.Context, t *worker.RawTask) error {
		paid, err := steps.Run(ctx, "charge", func(context.Context) (payment, error) {
			runs.Add(1)
			return payment{}, errors.New("declined")
		}, steps.MaxAttempts(1))
		if err != nil {
			return err
		}
		return t.SetResult([]byte(paid.ID))
	})
	id := r.add("order")
	r.until(id, "dead_letter")
	r.check(r.CompleteStep(t.Context(), id, "charge", payment{"by hand"}))
	if got := r.until(id, "completed"); string(got.Result) != "by hand" || runs.Load() != 1 {
		t.Errorf("got the result %q after %d runs of the step, want the supplied one after 1", got.Result, runs.Load())
	}
	if err := r.CompleteStep(t.Context(), id, "charge", nil); !errors.Is(err, client.ErrState) {
		t.Errorf("a finished task: got %v, want ErrState", err)
	}
}

func TestOperatorReplacesAValueThatCannotBeStored(t *testing.T) {
	values := map[string]any{"large": strings.Repeat("x", 3<<20), "unencodable": math.NaN()}
	r := newRig(t, client.Config{Codec: newKeys(t)})
	var runs atomic.Int32
	r.work(1, func(ctx context.Context, t *worker.RawTask) error {
		got, _ := steps.Run(ctx, "tool", func(context.Context) (any, error) { runs.Add(1); return values[t.Kind], nil }) // the task fails anyway
		return t.SetResult(got)
	})
	for kind := range values {
		id := r.add(kind)
		r.until(id, "dead_letter")
		_, err := r.Retry(t.Context(), id)
		r.check(err)
		r.until(id, "dead_letter")
		r.check(r.CompleteStep(t.Context(), id, "tool", "short"))
		if got := r.until(id, "completed"); !strings.Contains(string(got.Result), "short") || runs.Load() != 2 {
			t.Errorf("%s: got the result %s after %d runs of the step, want the supplied one after 2", kind, got.Result, runs.Load())
		}
		runs.Store(0)
	}
}
