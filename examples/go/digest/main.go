// Digest is a worker that collects each user's events and sends them together: after a quiet period, a maximum delay or a maximum size.
// Producers call Client.SendOrStart with the user as the unique key, or:
//
//	rowlock task send --queue digests --unique-key ada events --payload '"new comment"' --start --kind digest --start-payload '{"user":"ada"}'
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

const (
	quietPeriod = time.Minute      // asynq's GroupGracePeriod
	maxDelay    = 10 * time.Minute // GroupMaxDelay
	maxSize     = 20               // GroupMaxSize
)

type digestArgs struct {
	User string `json:"user"`
}

func (digestArgs) Kind() string { return "digest" }

// mailer stands for a mail service, which uses the idempotency key to ignore a repeated request.
type mailer struct{ out io.Writer }

// digest sends one digest. If events are left in the mailbox, or arrive during the send, the servers run the task again for them.
func (m mailer) digest(ctx context.Context, t *worker.Task[digestArgs]) error {
	events, err := collect(ctx)
	if err != nil || len(events) == 0 {
		return err
	}
	return steps.Exec(ctx, "send", func(ctx context.Context) error {
		_, err := fmt.Fprintln(m.out, steps.IdempotencyKey(ctx, "send"), t.Args.User, events)
		return err
	})
}

// collect receives events until a digest is due. The task occupies no worker while it waits.
func collect(ctx context.Context) (events []string, _ error) {
	due, err := steps.Run(ctx, "due", func(context.Context) (time.Time, error) { return time.Now().Add(maxDelay), nil })
	if err != nil {
		return nil, err
	}
	for n := range maxSize {
		event, err := receive(ctx, fmt.Sprint("event-", n), due)
		if errors.Is(err, steps.ErrSignalTimeout) || errors.Is(err, steps.ErrCancelled) {
			break
		}
		if err != nil {
			return nil, err
		}
		events = append(events, event)
	}
	return events, nil
}

// receive returns the next event. The error is ErrSignalTimeout after the quiet period, and ErrCancelled if the digest is due first.
func receive(ctx context.Context, name string, due time.Time) (string, error) {
	event, err := steps.Message[string](ctx, name, "events", quietPeriod)
	if err != nil {
		return "", err
	}
	timer, err := steps.TimerAt(ctx, name+"/due", due)
	if err != nil {
		return "", err
	}
	if _, err := steps.First(ctx, name+"/first", []steps.Handle{event, timer}); err != nil {
		return "", err
	}
	return event.Result(ctx)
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
	w, err := worker.New(c, worker.Config{Queues: map[string]int{"digests": 1}})
	if err != nil {
		return err
	}
	worker.Handle(w, mailer{os.Stdout}.digest)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return w.Run(ctx)
}
