// Quoting is the handler of races.sh in Go. With a task's ID as its argument, it prints that task's checkpoint instead.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

type quoting struct{}

func (quoting) Kind() string { return "quote" }

func near(context.Context) (int, error) {
	f, err := os.CreateTemp(".", "near.*")
	if err != nil {
		return 0, err
	}
	return 12, f.Close()
}

func quote(ctx context.Context, t *worker.Task[quoting]) error {
	price, err := steps.Candidate(ctx, "near", near)
	if err != nil {
		return err
	}
	limit, err := steps.Timer(ctx, "limit", time.Hour)
	if err != nil {
		return err
	}
	winner, err := steps.First(ctx, "carrier", []steps.Handle{price, limit})
	if err != nil {
		return err
	}
	status, err := steps.Checkpoint(ctx, "status", "")
	if err != nil {
		return err
	}
	if err := status.Save(ctx, "quoted"); err != nil {
		return err
	}
	if _, err := steps.Wait[any](ctx, "go", 0); err != nil {
		return err
	}
	return t.SetResult(map[string]string{"winner": winner.Name()})
}

func run(ctx context.Context) error {
	c, err := client.FromEnv()
	if err != nil {
		return err
	}
	defer c.Close()
	if len(os.Args) > 1 {
		status, err := c.WaitForCheckpoint(ctx, os.Args[1], "status", 0)
		fmt.Println(string(status.Value))
		return err
	}
	w, err := worker.New(c, worker.Config{Queues: map[string]int{"quotes": 1}})
	if err != nil {
		return err
	}
	worker.Handle(w, quote)
	return w.Run(ctx)
}

func main() {
	if err := run(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
