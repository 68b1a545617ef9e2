package clienttest_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/clienttest"
)

func TestMemoryKeepsSignals(t *testing.T) {
	m := clienttest.NewMemory(t)
	c, ctx := m.Client(), t.Context()
	task, err := c.Enqueue(ctx, client.Raw("refund", nil), client.Unique("order-7"))
	if err != nil {
		t.Fatal(err)
	}
	for i, payload := range []string{"ada", "bob"} {
		got, err := c.SignalByKey(ctx, client.DefaultQueue, "order-7", "approval", payload)
		if err != nil || got != (client.SignalReceipt{TaskID: task.ID, Duplicate: i == 1, Queued: i == 1}) {
			t.Errorf("%+v, %v", got, err)
		}
	}
	if got := clienttest.RequireSignal[string](t, m, task.ID, "approval"); got != "ada" {
		t.Errorf("the payload is %q", got)
	}
	c.Cancel(ctx, task.ID)
	if _, err := c.Signal(ctx, task.ID, "late", nil); !errors.Is(err, client.ErrSignalTooLate) {
		t.Errorf("a signal to a cancelled task: %v", err)
	}
}

func TestMemoryKeepsMessages(t *testing.T) {
	m := clienttest.NewMemory(t)
	c, ctx := m.Client(), t.Context()
	cart := client.NewTask{Args: client.Raw("cart", nil), Options: []client.Option{client.Unique("ada")}}
	first, err := c.SendOrStart(ctx, cart, "items", 1, client.MessageID("a"))
	if err != nil || !first.Started {
		t.Fatalf("the first message: %+v, %v, want a started task", first, err)
	}
	got, err := c.SendOrStart(ctx, cart, "items", 2, client.MessageID("a"))
	if want := (client.SignalReceipt{TaskID: first.TaskID, Duplicate: true}); err != nil || got != want {
		t.Errorf("a repeated ID: %+v, %v, want %+v", got, err, want)
	}
	c.Send(ctx, first.TaskID, "items", 3)
	c.SendByKey(ctx, client.DefaultQueue, "ada", "items", 3)
	if got := fmt.Sprint(clienttest.Messages[int](t, m, first.TaskID, "items")); got != "[1 3 3]" {
		t.Errorf("the mailbox has %s, want [1 3 3]", got)
	}
	if _, err := c.SendOrStart(ctx, client.NewTask{Args: cart.Args}, "items", 1); !errors.Is(err, client.ErrInvalid) {
		t.Errorf("without a unique key: %v, want ErrInvalid", err)
	}
}

func TestMemoryOmitsLargeValuesOfFinishedTasks(t *testing.T) {
	m := clienttest.NewMemory(t)
	c, ctx, large := m.Client(), t.Context(), strings.Repeat("x", 300)
	task, err := c.Enqueue(ctx, client.Raw("refund", nil))
	if err != nil {
		t.Fatal(err)
	}
	c.Signal(ctx, task.ID, "small", "x")
	c.Signal(ctx, task.ID, "large", large)
	c.Cancel(ctx, task.ID)
	if steps, err := c.Steps(ctx, task.ID); err != nil || len(steps) != 2 || steps[0].ValueOmitted || !steps[1].ValueOmitted {
		t.Errorf("the journal is %+v, %v", steps, err)
	}
	if got := clienttest.RequireSignal[string](t, m, task.ID, "large"); got != large {
		t.Errorf("RequireSignal returned %q", got)
	}
}
