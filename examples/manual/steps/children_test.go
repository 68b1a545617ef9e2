package steps_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

// #region spawn
type Resize struct{ Width int }

func (Resize) Kind() string { return "resize" }

func thumbnails(ctx context.Context, t *worker.Task[Order]) error {
	children, err := steps.SpawnAll[string](ctx, []steps.Child{
		{Name: "resize/100", Args: Resize{100}},
		{Name: "resize/800", Args: Resize{800}},
	})
	if err != nil {
		return err
	}
	files, err := steps.All(ctx, children...)
	if err != nil {
		return err
	}
	return t.SetResult(files)
}

// #endregion

func TestParentCollectsResults(t *testing.T) {
	t.Parallel()
	resize := func(_ context.Context, t *worker.Task[Resize]) error {
		return t.SetResult(fmt.Sprintf("%d.png", t.Args.Width))
	}
	r := workertest.Run(t, thumbnails, Order{}, workertest.Child(resize))
	fixture.Equal(t, "result", string(r.Result), `["100.png","800.png"]`)
}

// #region inherit
func preview(ctx context.Context, t *worker.Task[Order]) error {
	_, err := steps.Spawn[string](ctx, "resize", Resize{100}, client.FairKey(t.FairKey), client.Priority(t.Priority))
	return err
}

// #endregion

func TestChildGetsFairKeyAndPriority(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	child := make(chan string, 1)
	w := fixture.Worker(t, c)
	worker.Handle(w, preview)
	worker.Handle(w, func(_ context.Context, t *worker.Task[Resize]) error {
		child <- fmt.Sprint(t.FairKey, " ", t.Priority)
		return nil
	})
	fixture.Run(t, w)
	for _, key := range []string{"acme", ""} {
		_, err := c.Enqueue(ctx, Order{}, client.FairKey(key), client.Priority(8))
		fixture.Check(t, err)
		fixture.Equal(t, "the child's key and priority", <-child, key+" 8")
	}
}
