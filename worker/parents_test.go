package worker_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

// TestOmittedParentResultsAreFetched checks that a handler receives encrypted results that together exceed what a lease carries.
func TestOmittedParentResultsAreFetched(t *testing.T) {
	t.Parallel()
	c := newKeyFile(t, keyring.NewKey(time.Now())).connect()
	var parents []string
	want := "all"
	for i := range 10 {
		page := strings.Repeat(fmt.Sprint(i), 40_000)
		parents, want = append(parents, post(t, c, "chord", page)), want+" after "+page
	}
	last := post(t, c, "chord", "all", client.DependsOn(parents...))
	serve(t, c, worker.Config{Queues: map[string]int{"chord": 1}})
	if got := result(t, c, last); got != want {
		t.Errorf("the handler received %d of %d bytes", len(got), len(want))
	}
}

// TestLostParentResultFailsOnlyItsReaders checks an omitted result whose task has left the history.
func TestLostParentResultFailsOnlyItsReaders(t *testing.T) {
	t.Parallel()
	c := connect()
	defer c.Close()
	serve(t, c, worker.Config{Queues: map[string]int{"lost-parent": 1}})
	parent := post(t, c, "lost-parent", strings.Repeat("x", 300_000))
	result(t, c, parent)
	reads := post(t, c, "lost-children", "read", client.DependsOn(parent))
	ignores := post(t, c, "lost-children", "ignore", client.DependsOn(parent))
	if _, err := c.Delete(t.Context(), parent); err != nil {
		t.Fatal(err)
	}
	w, err := worker.New(c, worker.Config{Queues: map[string]int{"lost-children": 1}})
	if err != nil {
		t.Fatal(err)
	}
	w.HandleFunc(worker.AnyKind, func(_ context.Context, task *worker.RawTask) error {
		if string(task.Payload) == "read" {
			return task.Parents[0].Decode(new(client.Bytes))
		}
		return task.SetResult(task.Parents[0].ResultOmitted)
	})
	defer start(w)()
	if got := result(t, c, ignores); got != "true" {
		t.Errorf("ResultOmitted is %s", got)
	}
	if _, err := client.Result[any](t.Context(), c, reads); err == nil || !strings.Contains(err.Error(), "could not be fetched") {
		t.Errorf("the reader ended with %v", err)
	}
}

// TestBytesPassUnchanged checks that client.Bytes is not JSON in a signal or a result.
func TestBytesPassUnchanged(t *testing.T) {
	t.Parallel()
	const body = `[7,30]`
	ran := workertest.RunRaw(t, func(ctx context.Context, task *worker.RawTask) error {
		got, err := steps.Wait[client.Bytes](ctx, "body", time.Hour)
		if err != nil {
			return err
		}
		return task.SetResult(got)
	}, "relay", nil, workertest.Signal("body", client.Bytes(body)))
	var got client.Bytes
	if err := (worker.Parent{Result: ran.Result}).Decode(&got); err != nil || string(got) != body {
		t.Errorf("got %q (%v, %v)", got, err, ran.Err)
	}
}
