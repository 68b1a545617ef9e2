// Export is a worker for a long job that continues from its checkpoint after a crash or deploy.
//
//	rowlock enqueue exports --kind export --payload '{"rows":10000}'
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

type exportArgs struct{ Rows int }

func (exportArgs) Kind() string { return "export" }

func export(ctx context.Context, t *worker.Task[exportArgs]) error {
	cursor, err := steps.Checkpoint(ctx, "cursor", 0)
	if err != nil {
		return err
	}
	for from := cursor.Value(); from < t.Args.Rows; from = cursor.Value() {
		to := min(from+100, t.Args.Rows)
		time.Sleep(50 * time.Millisecond) // a query
		fmt.Println(t.ID, "exported", from, to)
		if err := cursor.Save(ctx, to); err != nil {
			return err
		}
	}
	return t.SetResult(cursor.Value())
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
	w, err := worker.New(c, worker.Config{Queues: map[string]int{"exports": 1}})
	if err != nil {
		return err
	}
	worker.Handle(w, export)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return w.Run(ctx)
}
