package integrations

import (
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
