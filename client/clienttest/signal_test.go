package clienttest_test

import (
	"errors"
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
		if err != nil || got != (client.SignalReceipt{TaskID: task.ID, Duplicate: i == 1}) {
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
