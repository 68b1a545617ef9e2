package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// addOption returns a middleware that gives each task a default option.
func addOption(option func(context.Context, client.NewTask) client.Option) client.Middleware {
	return func(next client.EnqueueFunc) client.EnqueueFunc {
		return func(ctx context.Context, tasks []client.NewTask) ([]client.Receipt, error) {
			for i, task := range tasks {
				tasks[i].Options = slices.Insert(task.Options, 0, option(ctx, task))
			}
			receipts, err := next(ctx, tasks)
			_ = receipts[len(tasks)-1] // a middleware may rely on the receipts
			return receipts, err
		}
	}
}

func byRecipient(_ context.Context, task client.NewTask) client.Option {
	return client.FairKey(task.Args.(SendEmail).To)
}

// connectForSchedule returns a client of the real server, and a name that no other test uses.
func connectForSchedule(t *testing.T, config client.Config) (c *client.Client, name string) {
	t.Helper()
	addr, err := server.Addr()
	if err != nil {
		t.Fatal(err)
	}
	config.Addrs = []string{addr}
	c = newClient(t, config)
	name = fmt.Sprint("hooked-", time.Now().UnixNano())
	t.Cleanup(func() { c.Schedules().Delete(context.WithoutCancel(t.Context()), name) })
	return c, name
}

func TestMiddlewareChangesASchedulesTasksOutsideTheRequest(t *testing.T) {
	var log bytes.Buffer
	traces := 0
	c, name := connectForSchedule(t, client.Config{Logger: slog.New(slog.NewTextHandler(&log, nil)), Middleware: []client.Middleware{
		addOption(func(ctx context.Context, _ client.NewTask) client.Option {
			return client.Label("tenant", ctx.Value(tenantKey{}).(string))
		}),
		addOption(byRecipient),
		func(client.EnqueueFunc) client.EnqueueFunc {
			return func(context.Context, []client.NewTask) ([]client.Receipt, error) { return nil, errors.New("no user") }
		},
		addOption(func(context.Context, client.NewTask) client.Option {
			traces++
			return client.TraceContext(fmt.Sprintf("00-%032x-b7ad6b7169203331-01", traces))
		}),
	}})
	ctx := context.WithValue(t.Context(), tenantKey{}, "acme")
	mail := SendEmail{To: "ada"}
	queue := client.Queue(name)
	stored := func(_ *client.ScheduleInfo, err error) *client.ScheduleInfo {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		info, err := c.Schedules().Get(ctx, name)
		if err != nil {
			t.Fatal(err)
		}
		return info
	}

	single := stored(c.Schedules().Put(ctx, name, "@yearly", mail, client.TaskOptions(queue)))
	if again := stored(c.Schedules().Put(ctx, name, "@yearly", mail, client.TaskOptions(queue))); again.Revision != single.Revision {
		t.Errorf("the same put changed the revision from %d to %d", single.Revision, again.Revision)
	}
	graph := client.NewGraph("").Add("a", mail, queue).Add("b", mail, queue, client.After("a"))
	workflow := stored(c.Schedules().PutWorkflow(ctx, name, "@yearly", graph))
	members := []client.NewTask{{Args: mail, Options: []client.Option{queue}}}
	batch := stored(c.Schedules().PutBatch(ctx, name, "@yearly", client.NewBatch{}, members))

	for _, task := range slices.Concat([]*rowlockv1.NewTask{single.Task}, workflow.Workflow.GetTasks(), batch.Batch.GetTasks()) {
		if task.GetFairKey() != "ada" || task.GetQueue() != name || len(task.GetLabels()) > 0 || task.GetTraceContext() != "" {
			t.Errorf("got %v, want the fair key, and neither the tenant nor a trace", task)
		}
	}
	if !strings.Contains(log.String(), "left out, because it fails outside a request: no user") {
		t.Errorf("the log has no warning: %s", &log)
	}
}
