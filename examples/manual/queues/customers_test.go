package queues

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
)

// #region hook
func byCustomer(next client.EnqueueFunc) client.EnqueueFunc {
	return func(ctx context.Context, tasks []client.NewTask) ([]client.Receipt, error) {
		for i, task := range tasks {
			if args, ok := task.Args.(interface{ Customer() string }); ok {
				tasks[i].Options = slices.Insert(task.Options, 0, client.FairKey(args.Customer()))
			}
		}
		return next(ctx, tasks)
	}
}

// #endregion

type syncAccount struct{ Name string }

func (syncAccount) Kind() string       { return "sync" }
func (s syncAccount) Customer() string { return s.Name }

func TestHookDerivesTheFairKey(t *testing.T) {
	t.Parallel()
	addrs := []string{fixture.Server(t).Addr}
	// #region hook
	c, err := client.New(client.Config{Addrs: addrs, Middleware: []client.Middleware{byCustomer}})
	// #endregion
	fixture.Check(t, err)
	defer c.Close()
	receipt, err := c.Enqueue(t.Context(), syncAccount{Name: "acme"})
	fixture.Check(t, err)
	task, err := c.Get(t.Context(), receipt.ID)
	fixture.Check(t, err)
	fixture.Equal(t, "fair key", task.FairKey, "acme")
}

func TestHoldAndLift(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	// #region hold
	acme := client.HoldTarget{FairKey: "acme"}
	_, err := c.Queues().Hold(ctx, "sync", acme, 20*time.Minute, "their API is down")
	// #endregion
	fixture.Check(t, err)
	// #region hold
	lifted, err := c.Queues().Lift(ctx, "sync", acme) // resumes them early
	// #endregion
	fixture.Check(t, err)
	fixture.Equal(t, "lifted", lifted, true)
}

func TestOneKeysLimits(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	// #region limit
	err := c.Queues().SetKeyLimits(ctx, "sync", client.KeyLimits{FairKey: "acme", MaxRunning: 20})
	// #endregion
	fixture.Check(t, err)
	page, err := c.Queues().Keys(ctx, "sync", client.KeyQuery{})
	fixture.Check(t, err)
	fixture.Equal(t, "keys", len(page.Keys), 1)
	fixture.Equal(t, "concurrency", page.Keys[0].MaxRunning, 20)
}
