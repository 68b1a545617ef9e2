// Worker runs the tasks of the mail queue until it receives SIGINT or SIGTERM. It then takes no new tasks, and finishes the running ones.
//
//	go run ./examples/go/worker
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/go/mail"
	"github.com/rowlock/rowlock/worker"
)

// send is the handler. Returning an error retries the task with backoff, unless the error is permanent.
func send(ctx context.Context, t *worker.Task[mail.Send]) error {
	if !strings.Contains(t.Args.To, "@") {
		return worker.Permanent(fmt.Errorf("%q is not an address", t.Args.To))
	}
	fmt.Printf("sending %q to %s\n", t.Args.Subject, t.Args.To)
	select {
	case <-time.After(time.Second): // stands for the request to a mail server
		return t.SetResult("sent")
	case <-ctx.Done(): // the task timed out or was cancelled, or the grace period ended
		return context.Cause(ctx)
	}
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
	w, err := worker.New(c, worker.Config{
		Queues:      map[string]int{mail.Queue: 1},
		Concurrency: 8,
		GracePeriod: 20 * time.Second, // tasks that need longer return to the queue without using an attempt
	})
	if err != nil {
		return err
	}
	worker.Handle(w, send)
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	return w.Run(ctx)
}
