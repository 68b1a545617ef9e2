// Refunding is the application of holds.sh in Go. With an argument, it runs that command instead of the worker.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

const queue = "refunds"

type refunding struct{}

func (refunding) Kind() string { return "refund" }

func pay(context.Context) (string, error) { return "", errors.New("the bank is down") }

func refund(ctx context.Context, t *worker.Task[refunding]) error {
	if os.Mkdir("limited", 0o700) == nil {
		return worker.HoldKey(time.Hour, "429")
	}
	patched, err := steps.Patched(ctx, "review")
	if err != nil {
		return err
	}
	paid, err := steps.Run(ctx, "pay", pay, steps.MaxAttempts(2), steps.Backoff(client.BackoffPolicy{Delays: []time.Duration{time.Hour}}))
	if err != nil {
		return err
	}
	return t.SetResult(map[string]any{"patched": patched, "paid": paid})
}

func command(ctx context.Context, c *client.Client, name string) error {
	acme := client.HoldTarget{FairKey: "acme"}
	switch name {
	case "hold":
		_, err := c.Queues().Hold(ctx, queue, acme, time.Hour, "incident")
		return errors.Join(err, c.Queues().SetKeyLimits(ctx, queue, client.KeyLimits{FairKey: "acme", MaxRunning: 2}))
	case "lift":
		lifted, err := c.Queues().Lift(ctx, queue, acme)
		fmt.Println(lifted)
		return err
	}
	info, err := c.GetByKey(ctx, queue, "r1")
	if err != nil {
		return err
	}
	return c.CompleteStep(ctx, info.ID, "pay", "by hand")
}

func run(ctx context.Context) error {
	c, err := client.FromEnv()
	if err != nil {
		return err
	}
	defer c.Close()
	if len(os.Args) > 1 {
		return command(ctx, c, os.Args[1])
	}
	w, err := worker.New(c, worker.Config{Queues: map[string]int{queue: 1}})
	if err != nil {
		return err
	}
	worker.Handle(w, refund)
	return w.Run(ctx)
}

func main() {
	if err := run(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
