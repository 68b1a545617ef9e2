package handlers

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
)

// #region failure
type Invite struct{ User string }

func (Invite) Kind() string { return "invite" }

func (Invite) EnqueueOptions() []client.Option {
	return []client.Option{client.OnFinalFailure("invite_failed", "")} // "" is the task's own queue
}

func handleFailedInvites(w *worker.Worker) {
	worker.HandleFailure(w, "invite_failed", func(ctx context.Context, t *worker.Task[Invite]) error {
		return t.SetResult(fmt.Sprintf("the invitation of %s failed: %s", t.Args.User, t.Failure.Error))
	})
}

// #endregion

func TestFailureHandlerGetsTheArgumentsAndTheError(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	_, err := c.Enqueue(ctx, Invite{User: "ada"})
	fixture.Check(t, err)
	w, err := worker.New(c, worker.Config{MaxTasks: 2})
	fixture.Check(t, err)
	worker.Handle(w, func(context.Context, *worker.Task[Invite]) error { return worker.Permanent(errors.New("no mailbox")) })
	handleFailedInvites(w)
	fixture.Check(t, w.Run(ctx))
	done, _, err := c.Page(ctx, client.Query{States: []client.State{client.Completed}})
	fixture.Check(t, err)
	if want := `"the invitation of ada failed: no mailbox"`; len(done) != 1 || string(done[0].Result) != want {
		t.Errorf("got %+v, want one task with the result %s", done, want)
	}

	w, err = worker.New(c, worker.Config{UntilEmpty: true})
	fixture.Check(t, err)
	w.HandleFunc(worker.AnyKind, func(context.Context, *worker.RawTask) error { return nil })
	if handleFailedInvites(w); w.Run(ctx) == nil {
		t.Error("a worker for all kinds starts with a failure handler that it would never call")
	}
}
