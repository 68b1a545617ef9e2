package steps_test

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

func askModel(context.Context) io.Reader { return strings.NewReader("It ships today.") }

// #region write
func answer(ctx context.Context, _ *worker.Task[Order]) error {
	_, err := steps.Run(ctx, "answer", func(ctx context.Context) (string, error) {
		text, err := io.ReadAll(io.TeeReader(askModel(ctx), steps.Stream(ctx)))
		return string(text), err
	})
	return err
}

// #endregion

// #region read
func follow(ctx context.Context, c *client.Client, id string, show func(string)) error {
	var text string
	for event, err := range c.Stream(ctx, id, "answer", "") {
		if err != nil {
			return err
		}
		switch event.Type {
		case client.StreamText:
			text += event.Text
		case client.StreamRestart:
			text = ""
		case client.StreamResult:
			if err := event.Result.Decode(&text); err != nil {
				return err
			}
		}
		show(text)
	}
	return nil
}

// #endregion

func TestStepStreams(t *testing.T) {
	t.Parallel()
	var journal workertest.Journal
	workertest.Run(t, answer, Order{}, workertest.UseJournal(&journal))
	fixture.Equal(t, "streamed", journal.Streamed("answer"), "It ships today.")
}

func TestReaderEndsWithTheResult(t *testing.T) {
	t.Parallel()
	c := serve(t, answer)
	receipt, err := c.Enqueue(t.Context(), Order{})
	fixture.Check(t, err)
	var shown string
	fixture.Check(t, follow(t.Context(), c, receipt.ID, func(text string) { shown = text }))
	fixture.Equal(t, "text", shown, "It ships today.")
}
