package integrations

import (
	"context"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
)

func TestOperationCancelsByLabel(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	for _, campaign := range []string{"spring", "fall"} {
		_, err := c.Enqueue(ctx, client.Raw("send", nil), client.Queue("mail"), client.Labels(map[string]string{"campaign": campaign}))
		fixture.Check(t, err)
	}

	// #region cancel
	spring := client.Selection{Queue: "mail", Where: `labels.campaign == "spring"`}
	op, err := c.Operations().Start(ctx, client.CancelAction, spring)
	if err != nil {
		panic(err)
	}
	op, err = c.Operations().Wait(ctx, op.ID, nil)
	// #endregion

	fixture.Check(t, err)
	if op.Changed != 1 {
		t.Errorf("got %d cancelled tasks, want 1", op.Changed)
	}
}

// #region move

func moveAll(ctx context.Context, c *client.Client, from, to string) ([]client.Change, error) {
	queue, err := c.Queues().Get(ctx, from)
	if err != nil {
		return nil, err
	}
	var ids []string
	states := []client.State{client.Scheduled, client.Blocked, client.Pending, client.DeadLetter}
	for task, err := range c.List(ctx, client.Query{Queue: queue.Name, States: states}) {
		if err != nil {
			return nil, err
		}
		ids = append(ids, task.ID)
	}
	return c.Move(ctx, to, ids...)
}

// #endregion

func TestMoveTheTasksOfAQueue(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	want := map[string]string{}
	for from, to := range map[string]string{"mail": "slow", "sms": "sms"} {
		receipt, err := c.Enqueue(ctx, client.Raw("send", nil), client.Queue(from))
		fixture.Check(t, err)
		want[receipt.ID] = to
	}
	if _, err := moveAll(ctx, c, "", "slow"); err == nil {
		t.Error("got no error for an empty name")
	}
	_, err := moveAll(ctx, c, "mail", "slow")
	fixture.Check(t, err)
	for id, queue := range want {
		task, err := c.Get(ctx, id)
		fixture.Check(t, err)
		fixture.Equal(t, "queue", task.Queue, queue)
	}
}
