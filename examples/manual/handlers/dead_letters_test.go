package handlers

import (
	"context"
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
)

func TestPermanentFailureCanBeListedAndRetried(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	receipt, err := c.Enqueue(ctx, Charge{}, client.Queue("mail"))
	fixture.Check(t, err)
	w, err := worker.New(c, worker.Config{Queues: map[string]int{"mail": 1}, MaxTasks: 1})
	fixture.Check(t, err)
	worker.Handle(w, charge)
	fixture.Check(t, w.Run(ctx))
	waitFor(t, c, receipt.ID, client.DeadLetter)

	payment, err := c.Enqueue(ctx, Charge{}, client.Queue("payments"))
	fixture.Check(t, err)
	confirmation, err := c.Enqueue(ctx, Charge{}, client.Queue("mail"), client.DependsOn(payment.ID))
	fixture.Check(t, err)
	_, err = c.Cancel(ctx, payment.ID)
	fixture.Check(t, err)
	waitFor(t, c, confirmation.ID, client.DeadLetter)

	fixture.Check(t, retryDeadLetters(ctx, c))
	task, err := c.Get(ctx, receipt.ID)
	fixture.Check(t, err)
	if task.State != client.Pending || task.Attempt != 0 || len(task.Errors) != 1 {
		t.Errorf("got %+v, want a pending task with no attempts and one error", task)
	}
	task, err = c.Get(ctx, confirmation.ID)
	fixture.Check(t, err)
	if task.State != client.DeadLetter {
		t.Errorf("the task whose dependency failed is %s, want a dead letter", task.State)
	}
}

func retryDeadLetters(ctx context.Context, c *client.Client) error {
	// #region retry
	queue, err := c.Queues().Get(ctx, "mail") // with an empty name, List would cover all queues
	if err != nil {
		return err
	}
	query := client.Query{Queue: queue.Name, States: []client.State{client.DeadLetter}}
	for task, err := range c.List(ctx, query) {
		if err != nil {
			return err
		}
		fmt.Println(task.ID, task.Reason, task.Errors)
	}
	dead := client.Selection{Queue: query.Queue, States: query.States}
	op, err := c.Operations().Start(ctx, client.RetryAction, dead)
	if err != nil {
		return err
	}
	_, err = c.Operations().Wait(ctx, op.ID, nil)
	return err
	// #endregion
}
