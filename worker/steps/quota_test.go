package steps_test

import (
	"context"
	"errors"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

// TestTasksFinishInAFullQuota sets a quota far below its use. Each task has one attempt, which no refusal may use up.
func TestTasksFinishInAFullQuota(t *testing.T) {
	r := newRig(t, client.Config{})
	_, err := r.Quotas().Set(t.Context(), r.queue, client.QuotaLimits{Rate: client.RateLimit{Tasks: 20, Burst: 1}})
	r.check(err)
	parents := []string{r.add("parent"), r.add("parent")} // the client waits for the rate
	_, err = r.Quotas().Set(t.Context(), r.queue, client.QuotaLimits{MemoryBytes: 1})
	r.check(err)
	_, err = r.Enqueue(t.Context(), client.Raw("late", nil), client.Queue(r.queue))
	if !errors.Is(err, client.ErrQuotaExceeded) || !errors.Is(err, client.ErrQueueFull) || errors.Is(err, client.ErrOverloaded) {
		t.Errorf("a new task: got %v, want only ErrQuotaExceeded and ErrQueueFull", err)
	}
	r.work(4, func(ctx context.Context, task *worker.RawTask) error {
		if task.Kind == "child" {
			return nil
		}
		if err := steps.Exec(ctx, "step", func(context.Context) error { return nil }); err != nil {
			return err
		}
		child, err := steps.Spawn[any](ctx, "child", client.Raw("child", nil), client.Queue(r.queue), client.MaxAttempts(1))
		if err == nil {
			_, err = steps.All(ctx, child)
		}
		return err
	})
	for _, id := range parents {
		r.until(id, "completed")
	}
	r.check(r.Quotas().Delete(t.Context(), r.queue))
	r.add("child")
}

func TestHandlerAddsWorkToAFullQuota(t *testing.T) {
	r := newRig(t, client.Config{})
	id, next := r.add("first"), client.Queue(r.queue+".next")
	_, err := r.Quotas().Set(t.Context(), r.queue+".*", client.QuotaLimits{MemoryBytes: 1})
	r.check(err)
	args := client.Raw("next", nil)
	r.work(1, func(ctx context.Context, _ *worker.RawTask) error {
		if _, err := r.Enqueue(t.Context(), args, next); !errors.Is(err, client.ErrQuotaExceeded) {
			t.Errorf("without the handler's context: got %v, want ErrQuotaExceeded", err)
		}
		task := client.NewTask{Args: args, Options: []client.Option{next}}
		batch, err := r.Batches().Create(ctx, client.NewBatch{OnDeath: &task})
		if err != nil {
			t.Error(err)
			return nil
		}
		_, one := r.Enqueue(ctx, args, next, client.InBatch(batch.ID))
		_, many := r.EnqueueMany(client.WithRequestID(ctx, id), []client.NewTask{task, task})
		_, graph := r.Workflows().Enqueue(ctx, client.NewGraph("").Add("a", args, next))
		_, start := r.SendOrStart(ctx, client.NewTask{Args: args, Options: []client.Option{next, client.Unique("k")}}, "inbox", nil)
		if err := errors.Join(one, many, graph, start); err != nil {
			t.Error(err)
		}
		return nil
	})
	r.until(id, "completed")
	r.check(r.Quotas().Delete(t.Context(), r.queue+".*"))
}
