package enqueue

import (
	"context"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
)

func TestWatchReportsDeadLetters(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	go func() { // Tasks keep expiring, because the watch sees only those after its start.
		for ctx.Err() == nil {
			_, _ = c.Enqueue(ctx, SendEmail{}, client.TTL(time.Millisecond))
			time.Sleep(50 * time.Millisecond)
		}
	}()
	var got string
	alert := func(_, reason string) {
		got = reason
		cancel()
	}
	err := func() error {
		// #region watch
		query := client.WatchQuery{Queue: "mail", States: []client.State{client.DeadLetter}}
		for event, err := range c.Watch(ctx, query) {
			if err != nil {
				return err
			}
			alert(event.TaskID, event.Reason)
		}
		// #endregion
		return nil
	}()
	if got != "expired" {
		t.Errorf("got the reason %q and the error %v, want expired", got, err)
	}
}
