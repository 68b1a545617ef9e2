package steps_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

// #region wait
func review(ctx context.Context, t *worker.Task[Order]) error {
	approved, err := steps.Wait[bool](ctx, "approval", 72*time.Hour)
	if err != nil && !errors.Is(err, steps.ErrSignalTimeout) {
		return err
	}
	return t.SetResult(approved)
}

// #endregion

func TestSignalResumesTheTask(t *testing.T) {
	t.Parallel()
	c, ctx := serve(t, review), t.Context()
	receipt, err := c.Enqueue(ctx, Order{})
	fixture.Check(t, err)
	// #region wait
	_, err = c.Signal(ctx, receipt.ID, "approval", true) // in the sender
	// #endregion
	fixture.Check(t, err)
	fixture.Equal(t, "result", string(ended(t, c, receipt.ID).Result), "true")
	fixture.Equal(t, "result after the timeout", string(workertest.Run(t, review, Order{}).Result), "false")
}

// #region receive
func shop(ctx context.Context, _ *worker.Task[Order]) error {
	cart, err := steps.Checkpoint(ctx, "cart", []string{})
	for err == nil && !slices.Contains(cart.Value(), "checkout") {
		var item string
		if item, err = steps.Receive[string](ctx, "turn/item", "items", 0); err == nil {
			err = cart.Save(ctx, append(cart.Value(), item), steps.Forget("turn/"))
		}
	}
	return err
}

// #endregion

func TestMessagesFillTheCart(t *testing.T) {
	t.Parallel()
	c, ctx := serve(t, shop), t.Context()
	// #region receive
	start := client.NewTask{Args: Order{}, Options: []client.Option{client.Unique("ada")}}
	sent, err := c.SendOrStart(ctx, start, "items", "tea", client.MessageID("m1"))
	// #endregion
	fixture.Check(t, err)
	cart, err := c.WaitForCheckpoint(ctx, sent.TaskID, "cart", 0)
	fixture.Check(t, err)
	_, err = c.Send(ctx, sent.TaskID, "items", "checkout")
	fixture.Check(t, err)
	cart, err = c.WaitForCheckpoint(ctx, sent.TaskID, "cart", cart.Number)
	fixture.Check(t, err)
	fixture.Equal(t, "cart", string(cart.Value), `["tea","checkout"]`)
}
