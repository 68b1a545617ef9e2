package handlers

import (
	"context"
	"errors"
	"reflect"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
)

// #region fixed
type Charge struct{ Order int }

func (Charge) Kind() string { return "charge" }

// #endregion

func TestRetryDelayIsExact(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	// #region fixed
	receipt, err := c.Enqueue(ctx, Charge{Order: 7}, client.MaxAttempts(4),
		client.Backoff(client.BackoffPolicy{Delays: []time.Duration{time.Minute}}))
	// #endregion
	fixture.Check(t, err)
	w, err := worker.New(c, worker.Config{MaxTasks: 1})
	fixture.Check(t, err)
	worker.Handle(w, func(context.Context, *worker.Task[Charge]) error { return errors.New("declined") })
	fixture.Check(t, w.Run(ctx))
	task, err := c.Get(ctx, receipt.ID)
	fixture.Check(t, err)
	if wait := task.RunAt.Sub(task.Errors[0].At); wait != time.Minute || task.MaxAttempts != 4 {
		t.Errorf("got a wait of %v and %d attempts, want 1m and 4", wait, task.MaxAttempts)
	}
}

func TestExponentialBackoffIsStored(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	// #region exponential
	policy := client.BackoffPolicy{Initial: 10 * time.Second, Multiplier: 2, Maximum: 10 * time.Minute}
	receipt, err := c.Enqueue(ctx, Charge{Order: 7}, client.Backoff(policy))
	// #endregion
	fixture.Check(t, err)
	task, err := c.Get(ctx, receipt.ID)
	fixture.Check(t, err)
	if !reflect.DeepEqual(task.Backoff, policy) || task.MaxAttempts != 25 {
		t.Errorf("got %+v and %d attempts, want %+v and 25", task.Backoff, task.MaxAttempts, policy)
	}
}

// #region permanent
func charge(ctx context.Context, t *worker.Task[Charge]) error {
	return worker.Permanent(errors.New("no such order"))
}

// #endregion
