package enqueue

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
)

// #region one
type SendEmail struct {
	To string `json:"to"`
}

func (SendEmail) Kind() string { return "send_email" }

func welcome(ctx context.Context) error {
	c, err := client.FromEnv()
	if err != nil {
		return err
	}
	defer c.Close()
	receipt, err := c.Enqueue(ctx, SendEmail{To: "ada@example.com"}, client.Queue("mail"))
	fmt.Println(receipt.ID)
	return err
}

// #endregion

// #region defaults
func (SendEmail) EnqueueOptions() []client.Option {
	return []client.Option{client.Queue("mail"), client.MaxAttempts(5)}
}

// #endregion

func TestEnqueueUsesTheEnvironmentAndTheKindsOptions(t *testing.T) {
	addr := fixture.Server(t).Addr
	t.Setenv("ROWLOCK_ADDR", addr)
	fixture.Check(t, welcome(t.Context()))
	c, err := client.New(client.Config{Addrs: []string{addr}})
	fixture.Check(t, err)
	defer c.Close()
	tasks, _, err := c.Page(t.Context(), client.Query{Queue: "mail"})
	fixture.Check(t, err)
	if len(tasks) != 1 {
		t.Fatalf("got %d tasks, want 1", len(tasks))
	}
	fixture.Equal(t, "max attempts", tasks[0].MaxAttempts, 5)
}

func TestLabelsAreStored(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	// #region labels
	receipt, err := c.Enqueue(ctx, SendEmail{To: "ada@example.com"}, client.Label("region", "eu"))
	// #endregion
	fixture.Check(t, err)
	fixture.Equal(t, "label", stored(t, c, receipt.ID).Labels["region"], "eu")
}

func TestEnqueueManyIsNotAtomic(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	_, err := c.Queues().Set(ctx, "mail", client.QueueSettings{MaxTasks: 1})
	fixture.Check(t, err)
	// #region many
	receipts, err := c.EnqueueMany(ctx, []client.NewTask{
		{Args: SendEmail{To: "ada@example.com"}},
		{Args: SendEmail{To: "bob@example.com"}, Options: []client.Option{client.Priority(9)}},
	})
	// #endregion
	if _, ok := errors.AsType[*client.PartialError](err); !ok {
		t.Fatalf("got %v, want a PartialError", err)
	}
	fixture.Check(t, receipts[0].Err)
	wantError(t, receipts[1].Err, client.ErrQueueFull)
}
