package integrations

import (
	"errors"
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
)

func TestListSelectsByFairKey(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	for _, customer := range []string{"42", "43"} {
		_, err := c.Enqueue(ctx, client.Raw("send", nil), client.Queue("mail"), client.FairKey(customer))
		fixture.Check(t, err)
	}

	// #region list
	query := client.Query{
		Queue:  "mail",
		States: []client.State{client.Pending},
		Where:  `fair_key == "42"`,
	}
	for task, err := range c.List(ctx, query) {
		if err != nil {
			panic(err)
		}
		fmt.Println(task.ID, task.Kind, task.State)
	}
	// #endregion

	tasks, _, err := c.Page(ctx, query)
	fixture.Check(t, err)
	if len(tasks) != 1 {
		t.Errorf("got %d tasks, want 1", len(tasks))
	}
	_, _, err = c.Page(ctx, client.Query{States: []client.State{client.Pending, client.Completed}})
	if !errors.Is(err, client.ErrInvalid) {
		t.Errorf("got %v for live and finished states, want ErrInvalid", err)
	}
}
