// Shipping is the application of guards.sh in Go.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
)

const queue = "labels"

type label struct{ Order any }

func (label) Kind() string { return "label" }

func printRetries(ctx context.Context, c *client.Client, id string, override client.RetryOption) {
	_, guarded := c.Retry(ctx, id)
	_, overridden := c.RetryWith(ctx, []string{id}, override)
	fmt.Println(guarded == nil, overridden == nil)
}

func run(ctx context.Context) error {
	c, err := client.FromEnv()
	if err != nil {
		return err
	}
	defer c.Close()
	printRetries(ctx, c, os.Args[1], client.UnfinishedOnly(false))
	printRetries(ctx, c, os.Args[2], client.KeepDependencies(false))

	receipt, err := c.Enqueue(ctx, label{Order: int64(1<<53 + 1)}, client.Queue(queue))
	if err != nil {
		return err
	}
	w, err := worker.New(c, worker.Config{Queues: map[string]int{queue: 1}})
	if err != nil {
		return err
	}
	worker.Handle(w, func(_ context.Context, t *worker.Task[label]) error {
		fmt.Printf("%T %[1]v\n", t.Args.Order)
		return nil
	})

	working, stop := context.WithCancel(ctx)
	stopped := make(chan error)
	go func() { stopped <- w.Run(working) }()
	_, err = c.Wait(ctx, receipt.ID)
	stop()
	return errors.Join(err, <-stopped)
}

func main() {
	if err := run(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
