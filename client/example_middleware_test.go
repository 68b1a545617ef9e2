package client_test

import (
	"context"
	"fmt"

	"github.com/rowlock/rowlock/client"
)

type tenantKey struct{}

// byTenant labels each task with the context's tenant, and uses the tenant as its fair key.
func byTenant(next client.EnqueueFunc) client.EnqueueFunc {
	return func(ctx context.Context, tasks []client.NewTask) ([]client.Receipt, error) {
		if tenant, ok := ctx.Value(tenantKey{}).(string); ok {
			for i := range tasks {
				tasks[i].Options = append(tasks[i].Options, client.Label("tenant", tenant), client.FairKey(tenant))
			}
		}
		return next(ctx, tasks)
	}
}

// Middleware can add options to every task, so that callers do not have to.
func ExampleMiddleware() {
	c, err := server.Connect(client.Config{Middleware: []client.Middleware{byTenant}})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer c.Close()

	ctx := context.WithValue(context.Background(), tenantKey{}, "acme")
	receipt, err := c.Enqueue(ctx, SendEmail{To: "ada@example.com"})
	if err != nil {
		fmt.Println(err)
		return
	}
	task, err := c.Get(ctx, receipt.ID)
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(task.Labels["tenant"], task.FairKey)
	// Output: acme acme
}
