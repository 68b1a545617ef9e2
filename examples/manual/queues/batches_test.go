package queues

import (
	"context"
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
)

// #region batch

type Load struct{ File string }
type Summarize struct{}

func (Load) Kind() string      { return "load" }
func (Summarize) Kind() string { return "summarize" }

// #endregion

func loadFiles(ctx context.Context, c *client.Client) (*client.BatchInfo, error) {
	// #region batch
	batch, err := c.Batches().Create(ctx, client.NewBatch{OnSuccess: &client.NewTask{Args: Summarize{}}})
	if err != nil {
		return nil, err
	}
	for _, file := range []string{"a.csv", "b.csv"} {
		if _, err := c.Enqueue(ctx, Load{File: file}, client.InBatch(batch.ID)); err != nil {
			return nil, err
		}
	}
	return c.Batches().Close(ctx, batch.ID)
	// #endregion
}

func TestCallbackReadsResults(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	batch, err := loadFiles(ctx, c)
	fixture.Check(t, err)
	results := make(chan string, 1)
	w := fixture.Worker(t, c)
	worker.Handle(w, func(_ context.Context, t *worker.Task[Load]) error { return t.SetResult(100) })
	worker.Handle(w, func(ctx context.Context, t *worker.Task[Summarize]) error {
		// #region results
		batch, err := c.Batches().Get(ctx, t.CallbackOf)
		if err != nil {
			return err
		}
		var loaded [][]byte
		query := client.Query{BatchID: batch.ID, States: []client.State{client.Completed}}
		for task, err := range c.List(ctx, query) {
			if err != nil {
				return err
			}
			loaded = append(loaded, task.Result)
		}
		if uint64(len(loaded)) != batch.Completed {
			return worker.Permanent(fmt.Errorf("found %d of %d results", len(loaded), batch.Completed))
		}
		// #endregion
		results <- fmt.Sprintf("%s %s", t.CallbackOf, loaded)
		return nil
	})
	fixture.Run(t, w)
	fixture.Equal(t, "batch and results", <-results, batch.ID+" [100 100]")

	batch, err = c.Batches().Get(ctx, batch.ID)
	fixture.Check(t, err)
	_, err = c.Wait(ctx, batch.OnSuccess.TaskID)
	fixture.Check(t, err)
	_, err = c.RetryWith(ctx, []string{batch.OnSuccess.TaskID}, client.UnfinishedOnly(false))
	fixture.Check(t, err)
	fixture.Equal(t, "batch and results of the copy", <-results, batch.ID+" [100 100]")

	for task, err := range c.List(ctx, client.Query{BatchID: batch.ID, States: []client.State{client.Completed}}) {
		fixture.Check(t, err)
		_, err = c.Delete(ctx, task.ID)
		fixture.Check(t, err)
		break
	}
	copies, err := c.RetryWith(ctx, []string{batch.OnSuccess.TaskID}, client.UnfinishedOnly(false))
	fixture.Check(t, err)
	ended, err := c.Wait(ctx, copies[0].NewID)
	fixture.Check(t, err)
	fixture.Equal(t, "state of a copy that lacks a result", ended.State, client.DeadLetter)
}
