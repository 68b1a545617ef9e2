// Workflow charges an order and ships it. Shipping fails, so the charge is refunded. The program runs the tasks itself, and prints how
// each one ended.
//
//	go run ./examples/go/workflow
package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
)

type (
	charge struct{ Order int }
	ship   struct{ Order int }
	refund struct{}
)

func (charge) Kind() string { return "charge" }
func (ship) Kind() string   { return "ship" }
func (refund) Kind() string { return "refund" }

func handle(w *worker.Worker) {
	worker.Handle(w, func(_ context.Context, t *worker.Task[charge]) error {
		return t.SetResult(fmt.Sprintf("payment-%d", t.Args.Order))
	})
	worker.Handle(w, func(context.Context, *worker.Task[ship]) error {
		return worker.Permanent(errors.New("out of stock"))
	})
	worker.Handle(w, func(_ context.Context, t *worker.Task[refund]) error {
		charged, _ := t.Parent("charge")
		var payment string
		if err := charged.Decode(&payment); err != nil {
			return err
		}
		return t.SetResult("refunded " + payment)
	})
}

func main() {
	if err := run(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	c, err := client.FromEnv()
	if err != nil {
		return err
	}
	defer c.Close()
	queue := client.Queue("orders")
	receipt, err := c.Workflows().Enqueue(ctx, client.NewGraph("order-7").
		Add("charge", charge{Order: 7}, queue).
		Add("ship", ship{Order: 7}, queue, client.After("charge")).
		Add("refund", refund{}, queue, client.After("charge"), client.AfterFailure("ship"), client.CancelOnParentFailure()))
	if err != nil {
		return err
	}

	w, err := worker.New(c, worker.Config{Queues: map[string]int{"orders": 1}, UntilEmpty: true})
	if err != nil {
		return err
	}
	handle(w)
	if err := w.Run(ctx); err != nil {
		return err
	}

	tasks, err := c.Workflows().Tasks(ctx, receipt.WorkflowID)
	if err != nil {
		return err
	}
	for _, t := range tasks {
		fmt.Println(t.Ref, t.State)
	}
	return nil
}
