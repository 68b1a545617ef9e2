package steps_test

import (
	"context"
	"fmt"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

type Refund struct{ Order int }

func (Refund) Kind() string { return "refund" }

func Example() {
	ctx, stop := context.WithCancel(context.Background())
	c, _ := server.Connect(client.Config{})
	defer c.Close()
	w, _ := worker.New(c, worker.Config{})
	worker.Handle(w, func(ctx context.Context, t *worker.Task[Refund]) error {
		amount, err := steps.Run(ctx, "quote", func(context.Context) (int, error) {
			fmt.Println("quoting order", t.Args.Order)
			return 25, nil
		})
		if err != nil {
			return err
		}
		if err := steps.Sleep(ctx, "cool-off", 10*time.Millisecond); err != nil {
			return err
		}
		manager, err := steps.Wait[string](ctx, "approval", 72*time.Hour)
		if err != nil {
			return err
		}
		fmt.Println(manager, "approved", amount)
		stop()
		return nil
	})

	receipt, _ := c.Enqueue(ctx, Refund{Order: 7})
	if _, err := c.Signal(ctx, receipt.ID, "approval", "ada"); err != nil {
		panic(err)
	}
	if err := w.Run(ctx); err != nil {
		panic(err)
	}
	// Output:
	// quoting order 7
	// ada approved 25
}
