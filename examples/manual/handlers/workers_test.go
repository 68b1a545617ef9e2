package handlers

import (
	"context"
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
)

// #region worker
type SendEmail struct {
	To string `json:"to"`
}

func (SendEmail) Kind() string { return "send_email" }

func sendEmail(ctx context.Context, t *worker.Task[SendEmail]) error {
	fmt.Println("task", t.ID, "attempt", t.Attempt)
	return t.SetResult("sent to " + t.Args.To) // or return nil
}

func runWorker(ctx context.Context) error {
	c, err := client.FromEnv()
	if err != nil {
		return err
	}
	defer c.Close()
	queues := map[string]int{"mail": 1} // names and weights
	w, err := worker.New(c, worker.Config{Queues: queues, Concurrency: 8})
	if err != nil {
		return err
	}
	worker.Handle(w, sendEmail)
	return w.Run(ctx) // until ctx is done
}

// #endregion

func TestWorkerRunsTheHandler(t *testing.T) {
	t.Setenv("ROWLOCK_ADDR", fixture.Server(t).Addr)
	c, err := client.FromEnv()
	fixture.Check(t, err)
	defer c.Close()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	done := make(chan error, 1)
	go func() { done <- runWorker(ctx) }()
	receipt, err := c.Enqueue(ctx, SendEmail{To: "ada"}, client.Queue("mail"))
	fixture.Check(t, err)
	if got, want := string(waitFor(t, c, receipt.ID, client.Completed).Result), `"sent to ada"`; got != want {
		t.Errorf("got result %s, want %s", got, want)
	}
	stop()
	fixture.Check(t, <-done)
}
