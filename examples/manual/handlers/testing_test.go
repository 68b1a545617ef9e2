package handlers

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/rowlock/rowlock"
	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/clienttest"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

// #region handler
type Greet struct{ Name string }

func (Greet) Kind() string { return "greet" }

func greet(ctx context.Context, t *worker.Task[Greet]) error {
	return t.SetResult("Hello " + t.Args.Name)
}

func TestGreet(t *testing.T) {
	r := workertest.Run(t, greet, Greet{Name: "Ada"})
	if r.Kind != worker.Completed || string(r.Result) != `"Hello Ada"` {
		t.Errorf("got %v with %s, want a greeting", r.Kind, r.Result)
	}
}

// #endregion

func signUp(ctx context.Context, c *client.Client, name string) error {
	_, err := c.Enqueue(ctx, Greet{Name: name})
	return err
}

// #region enqueued
func TestSignUp(t *testing.T) {
	m := clienttest.NewMemory(t)
	signUp(t.Context(), m.Client(), "Ada") // your code, which enqueues Greet
	task := clienttest.RequireEnqueued[Greet](t, m, client.Queue("default"))
	if task.Args.Name != "Ada" {
		t.Errorf("got %q, want Ada", task.Args.Name)
	}
}

// #endregion

// #region server
var server clienttest.Shared

func TestMain(m *testing.M) { os.Exit(server.Main(m)) }

// #endregion

func TestSharedServerRunsTasks(t *testing.T) {
	t.Parallel()
	// #region server
	c, err := server.Connect(client.Config{}) // in a test; pass c to worker.New
	// #endregion
	fixture.Check(t, err)
	t.Cleanup(func() { c.Close() })
	w := fixture.Worker(t, c)
	worker.Handle(w, greet)
	fixture.Run(t, w)
	receipt, err := c.Enqueue(t.Context(), Greet{Name: "Ada"})
	fixture.Check(t, err)
	waitFor(t, c, receipt.ID, client.Completed)
}

// #region open
func TestGreetOnAServer(t *testing.T) {
	ctx, c := t.Context(), rowlock.OpenTest(t).Client()
	receipt, err := c.Enqueue(ctx, Greet{Name: "Ada"}, client.MaxAttempts(1))
	if err != nil {
		t.Fatal(err)
	}
	w, err := worker.New(c, worker.Config{UntilEmpty: true})
	if err != nil {
		t.Fatal(err)
	}
	worker.Handle(w, greet)
	if err := w.Run(ctx); err != nil {
		t.Fatal(err)
	}
	got, err := client.Result[string](ctx, c, receipt.ID)
	if got != "Hello Ada" || err != nil {
		t.Errorf("got %q and error %v, want a greeting", got, err)
	}
}

// #endregion

type Refund struct{}

func (Refund) Kind() string { return "refund" }

func refund(ctx context.Context, t *worker.Task[Refund]) error {
	approved, err := steps.Wait[bool](ctx, "approval", 72*time.Hour)
	if err != nil {
		return err
	}
	return t.SetResult(approved)
}

func TestHandlerReceivesTheSignal(t *testing.T) {
	t.Parallel()
	// #region steps
	r := workertest.Run(t, refund, Refund{}, workertest.Signal("approval", true))
	// #endregion
	if got := string(r.Result); got != "true" {
		t.Errorf("got result %q, want true", got)
	}
}
