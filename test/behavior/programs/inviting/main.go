// Inviting is the application of failures.sh in Go. With arguments, it runs that command instead of the worker.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

const queue = "invites"

type invitation struct {
	User string `json:"user"`
}

func (invitation) Kind() string { return "invite" }

func draft(ctx context.Context) (string, error) {
	text := strings.Repeat("welcome ", 100)
	_, err := io.WriteString(steps.Stream(ctx), text)
	return text, err
}

func invite(ctx context.Context, t *worker.Task[invitation]) error {
	if _, err := steps.Run(ctx, "draft", draft); err != nil {
		return err
	}
	if t.Args.User != "ada" {
		return fmt.Errorf("no mailbox; last attempt: %t", t.IsLastAttempt())
	}
	return nil
}

func sorry(_ context.Context, t *worker.Task[invitation]) error {
	return t.SetResult([]any{t.Args.User, t.Failure.Kind, t.Failure.Reason, t.Failure.Error})
}

func read(ctx context.Context, c *client.Client, id string) error {
	for event, err := range c.Stream(ctx, id, "draft", "") {
		if err != nil {
			return err
		}
		if event.Type == client.StreamResult {
			var text string
			err = event.Result.Decode(&text)
			fmt.Println(len(text))
			return err
		}
	}
	return errors.New("the stream has no result")
}

func command(ctx context.Context, c *client.Client, args []string) error {
	switch args[0] {
	case "configure":
		_, err := c.Queues().Set(ctx, queue, client.QueueSettings{DeadLetterRetention: time.Hour, KeepStepValues: true})
		return err
	case "invite":
		enqueued, err := c.Enqueue(ctx, invitation{args[1]}, client.Queue(queue), client.MaxAttempts(1), client.OnFinalFailure("sorry", ""))
		fmt.Println(enqueued.ID)
		return err
	case "read":
		return read(ctx, c, args[1])
	}
	_, err := c.DeleteInState(ctx, client.DeadLetter, args[1])
	return err
}

func run(ctx context.Context) error {
	c, err := client.FromEnv()
	if err != nil {
		return err
	}
	defer c.Close()
	if len(os.Args) > 1 {
		return command(ctx, c, os.Args[1:])
	}
	w, err := worker.New(c, worker.Config{Queues: map[string]int{queue: 1}})
	if err != nil {
		return err
	}
	worker.Handle(w, invite)
	worker.HandleFailure(w, "sorry", sorry)
	return w.Run(ctx)
}

func main() {
	if err := run(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
