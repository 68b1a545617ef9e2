// Texting is the application of services.sh in Go. With an argument, it enqueues the tasks instead
// of running them.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
)

const queue = "texts"

type text struct{ User int }

func (text) Kind() string { return "text" }

func sendAll(_ context.Context, users []int) ([]worker.ItemResult[string], error) {
	results := make([]worker.ItemResult[string], len(users))
	for i, user := range users {
		results[i].Value = fmt.Sprintf("%d of %d", user, len(users))
	}
	return results, nil
}

func enqueue(ctx context.Context, c *client.Client) error {
	if _, err := c.Queues().Set(ctx, queue, client.QueueSettings{Breaker: client.BreakerKind}); err != nil {
		return err
	}
	for _, t := range []text{{1}, {2}} {
		_, err := c.Enqueue(ctx, t, client.Queue(queue), client.Cost(3), client.GiveUpAfter(5*time.Minute))
		if err != nil {
			return err
		}
	}
	return nil
}

func run(ctx context.Context) error {
	c, err := client.FromEnv()
	if err != nil {
		return err
	}
	defer c.Close()
	if len(os.Args) > 1 {
		return enqueue(ctx, c)
	}

	w, err := worker.New(c, worker.Config{Queues: map[string]int{queue: 1}, Concurrency: 2})
	if err != nil {
		return err
	}
	send := worker.Combine(worker.CombineConfig[int]{Size: 2, Wait: time.Minute}, sendAll)
	worker.Handle(w, func(ctx context.Context, t *worker.Task[text]) error {
		receipt, err := send(ctx, t.Args.User)
		if err != nil {
			return err
		}
		return t.SetResult(receipt)
	})
	return w.Run(ctx)
}

func main() {
	if err := run(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
