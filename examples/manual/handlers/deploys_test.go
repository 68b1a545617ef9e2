package handlers

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/workertest"
)

func runUntilSignal(ctx context.Context, c *client.Client, sendEmail func(context.Context, *worker.Task[SendEmail]) error) error {
	// #region grace
	w, err := worker.New(c, worker.Config{Queues: map[string]int{"mail": 1}, GracePeriod: time.Minute})
	if err != nil {
		return err
	}
	worker.Handle(w, sendEmail)
	// A Go worker does not handle signals itself.
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	return w.Run(ctx)
	// #endregion
}

func TestRunningTaskFinishesDuringShutdown(t *testing.T) {
	t.Parallel()
	c := fixture.Client(t)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	receipt, err := c.Enqueue(ctx, SendEmail{}, client.Queue("mail"))
	fixture.Check(t, err)
	err = runUntilSignal(ctx, c, func(ctx context.Context, _ *worker.Task[SendEmail]) error {
		stop()
		time.Sleep(50 * time.Millisecond) // fixed wait: the context must not end meanwhile
		return ctx.Err()
	})
	fixture.Check(t, err)
	waitFor(t, c, receipt.ID, client.Completed)
}

func TestChangedArguments(t *testing.T) {
	t.Parallel()
	for payload, want := range map[string]worker.OutcomeKind{`{"unknown":1}`: worker.Completed, `{"to":7}`: worker.FailedForGood} {
		r := workertest.RunRaw(t, worker.Typed(sendEmail), "send_email", []byte(payload))
		if r.Kind != want {
			t.Errorf("%s: got %v, want %v", payload, r.Kind, want)
		}
	}
}
