package enqueue

import (
	"context"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
)

// #region task
type Welcome struct{ To string }

func (Welcome) Kind() string { return "welcome" }

func register(w *worker.Worker) {
	worker.Handle(w, func(_ context.Context, t *worker.Task[Welcome]) error {
		return t.SetResult("sent to " + t.Args.To)
	})
}

func signUp(ctx context.Context, c *client.Client) (client.Receipt, error) {
	return c.Enqueue(ctx, Welcome{To: "ada@example.com"})
}

// #endregion

func TestLandingPageExample(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	w := fixture.Worker(t, c)
	register(w)
	receipt, err := signUp(ctx, c)
	fixture.Check(t, err)
	fixture.Run(t, w)
	got, err := client.Result[string](ctx, c, receipt.ID)
	fixture.Check(t, err)
	fixture.Equal(t, "result", got, "sent to ada@example.com")
}
