package worker_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/worker"
)

func TestMiddlewareRestartsNoEndedSchedule(t *testing.T) {
	t.Parallel()
	name := fmt.Sprint("hooked-", time.Now().UnixNano())
	byRecipient := func(next client.EnqueueFunc) client.EnqueueFunc {
		return func(ctx context.Context, tasks []client.NewTask) ([]client.Receipt, error) {
			tasks[0].Options = append(tasks[0].Options, client.FairKey(tasks[0].Args.(SendEmail).To))
			return next(ctx, tasks)
		}
	}
	plain := connect()
	defer plain.Close()
	hooked, err := server.Connect(client.Config{Middleware: []client.Middleware{byRecipient}})
	noError(t, err)
	defer hooked.Close()
	defer plain.Schedules().Delete(t.Context(), name)

	put := func(c *client.Client, to string) *client.ScheduleInfo {
		t.Helper()
		options := []client.ScheduleOption{client.TaskOptions(client.Queue(name), client.MaxAttempts(1)), client.EndAfterFailures(1)}
		info, err := c.Schedules().Put(t.Context(), name, "@every 1s", SendEmail{To: to}, options...)
		if err != nil {
			t.Fatal(err)
		}
		return info
	}

	put(plain, "ada")
	w, err := worker.New(plain, worker.Config{Queues: map[string]int{name: 1}, MaxTasks: 1, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	worker.Handle(w, func(context.Context, *worker.Task[SendEmail]) error { return errors.New("bounced") })
	if err := w.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	eventually.True(t, "the schedule has ended", func() bool {
		info, err := plain.Schedules().Get(t.Context(), name)
		return err == nil && info.Ended != ""
	})

	if info := put(hooked, "ada"); info.Ended == "" {
		t.Error("the middleware has restarted the schedule")
	}
	if info := put(hooked, "bob"); info.Ended != "" || info.Task.GetFairKey() != "bob" {
		t.Errorf("after a correction: got the end %q and the task %v", info.Ended, info.Task)
	}
}
