package clienttest

import (
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
)

// The list of all tasks has a nil in it, so any request that walks that list panics.
func TestRequestsDoNotLookAtOtherTasks(t *testing.T) {
	m := NewMemory(t)
	m.store.tasks = append(m.store.tasks, nil)
	c, ctx := m.Client(), t.Context()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	batch, err := c.Batches().Create(ctx, client.NewBatch{})
	check(err)
	parent, err := c.Enqueue(ctx, client.Raw("parent", nil), client.Delay(time.Hour), client.InBatch(batch.ID))
	check(err)
	child, err := c.Enqueue(ctx, client.Raw("child", nil), client.DependsOn(parent.ID))
	check(err)
	_, err = c.Cancel(ctx, parent.ID)
	check(err)
	_, err = c.Batches().Get(ctx, batch.ID)
	check(err)
	got, err := c.Get(ctx, child.ID)
	check(err)
	if got.Reason != "dependency_failed" {
		t.Errorf("got the reason %q, want dependency_failed", got.Reason)
	}
}
