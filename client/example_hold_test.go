package client_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rowlock/rowlock/client"
)

// One customer's tasks wait, and the other customers' tasks still start.
func ExampleQueues_Hold() {
	ctx := context.Background()
	c := connect()
	defer c.Close()

	acme := client.HoldTarget{FairKey: "acme"}
	hold, err := c.Queues().Hold(ctx, "invoices", acme, time.Hour, "their API is down")
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(hold.Target.FairKey, hold.Until.Sub(hold.SetAt), hold.Reason)
	fmt.Println(c.Queues().Lift(ctx, "invoices", acme))

	// An empty key is an error. It never selects other tasks.
	_, err = c.Queues().Hold(ctx, "invoices", client.HoldTarget{FairKey: ""}, client.UntilLifted, "")
	fmt.Println(errors.Is(err, client.ErrInvalid))
	// Output:
	// acme 1h0m0s their API is down
	// true <nil>
	// true
}

// A larger customer gets more than the queue's limit for each key.
func ExampleQueues_SetKeyLimits() {
	ctx := context.Background()
	c := connect()
	defer c.Close()

	rate := client.RateLimit{Tasks: 30, Per: time.Minute, Burst: 1}
	err := errors.Join(
		c.Queues().SetKeyLimits(ctx, "exports",
			client.KeyLimits{FairKey: "acme", MaxRunning: 20, Rate: rate}, client.KeyLimits{FairKey: "globex", MaxRunning: 5, Rate: rate}),
		c.Queues().SetKeyLimits(ctx, "exports", client.KeyLimits{FairKey: "globex"}), // the queue's limits apply again
	)
	if err != nil {
		fmt.Println(err)
		return
	}
	page, err := c.Queues().Keys(ctx, "exports", client.KeyQuery{Only: "limited"})
	if err != nil {
		fmt.Println(err)
		return
	}
	for _, key := range page.Keys {
		fmt.Println(key.Key, key.MaxRunning, key.Rate.Tasks, key.Rate.Per)
	}
	// Output:
	// acme 20 30 1m0s
}
