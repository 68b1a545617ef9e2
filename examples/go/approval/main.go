// Approval is a worker for refunds that wait up to three days for a manager. The signal may come early, or twice.
//
//	rowlock enqueue refunds --kind refund --unique-key order-7 --payload '{"order":7}'
//	rowlock task signal --queue refunds --unique-key order-7 approval --payload '{"approved":true}'
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

type refundArgs struct{ Order int }

func (refundArgs) Kind() string { return "refund" }

func refund(ctx context.Context, t *worker.Task[refundArgs]) error {
	if err := steps.Exec(ctx, "ask", func(ctx context.Context) error {
		_, err := fmt.Println(steps.IdempotencyKey(ctx, "ask"), "asked about order", t.Args.Order)
		return err
	}); err != nil {
		return err
	}
	decision, err := steps.Wait[struct{ Approved bool }](ctx, "approval", 72*time.Hour)
	switch {
	case errors.Is(err, steps.ErrSignalTimeout):
		return t.SetResult("expired")
	case err != nil:
		return err
	case !decision.Approved:
		return t.SetResult("rejected")
	}
	if err := steps.Exec(ctx, "pay", func(ctx context.Context) error {
		_, err := fmt.Println(steps.IdempotencyKey(ctx, "pay"), "paid order", t.Args.Order)
		return err
	}); err != nil {
		return err
	}
	return t.SetResult("paid")
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run() error {
	c, err := client.FromEnv()
	if err != nil {
		return err
	}
	defer c.Close()
	w, err := worker.New(c, worker.Config{Queues: map[string]int{"refunds": 1}})
	if err != nil {
		return err
	}
	worker.Handle(w, refund)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return w.Run(ctx)
}
