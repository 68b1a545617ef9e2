package client_test

import (
	"crypto/rand"
	"errors"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/clienttest"
)

func TestMemoryAndServerFindTasksByKey(t *testing.T) {
	for name, c := range map[string]*client.Client{"memory": clienttest.NewMemory(t).Client(), "server": connect()} {
		ctx, queue := t.Context(), "by-key-"+rand.Text()
		enqueue := func(options ...client.Option) string {
			receipt, err := c.Enqueue(ctx, client.Raw("remind", nil), append(options, client.Queue(queue), client.Unique("k"))...)
			if err != nil {
				t.Fatal(err)
			}
			return receipt.ID
		}
		if _, err := c.CancelByKey(ctx, queue, "k"); !errors.Is(err, client.ErrNotFound) {
			t.Errorf("%s: an unused key: got %v, want ErrNotFound", name, err)
		}
		if _, err := c.GetByKey(ctx, queue, ""); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("%s: an empty key: got %v, want ErrInvalid", name, err)
		}
		first, next := enqueue(), ""
		for range 2 {
			if got, err := c.CancelByKey(client.WithRequestID(ctx, queue), queue, "k"); err != nil || got != first {
				t.Errorf("%s: cancelled %s (%v), want %s", name, got, err, first)
			}
			if next == "" {
				next = enqueue(client.UniqueFor(time.Hour))
			}
		}
		if got, err := c.GetByKey(ctx, queue, "k"); err != nil || got.ID != next || got.State != client.Pending {
			t.Errorf("%s: got %+v, %v, want the pending task %s", name, got, err, next)
		}
		if name == "memory" { // it neither reschedules nor waits
			continue
		}
		if got, err := c.RescheduleByKey(ctx, queue, "k", client.Schedule{Delay: time.Hour}); err != nil || got != next {
			t.Errorf("rescheduled %s (%v), want %s", got, err, next)
		}
		c.Cancel(ctx, next)
		if got, err := c.WaitByKey(ctx, queue, "k"); err != nil || got.ID != next || got.State != client.Cancelled {
			t.Errorf("got %+v, %v, want the cancelled task %s", got, err, next)
		}
	}
}
