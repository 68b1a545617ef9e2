package steps_test

import (
	"context"
	"io"
	"net/http"
	"regexp"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/clienttest"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

func TestRetryAfterDoesNotCountTowardsAFailingQueue(t *testing.T) {
	t.Parallel()
	var own clienttest.Shared // on a server with many queues, only the busiest have their own metrics
	t.Cleanup(func() { own.Stop() })
	c, err := own.Connect(client.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	backoff := steps.Backoff(client.BackoffPolicy{Delays: []time.Duration{time.Millisecond, time.Millisecond, time.Hour}})
	for queue, failure := range map[string]error{"broken": io.EOF, "limited": worker.RetryAfter(io.EOF, time.Millisecond)} {
		r := &rig{c, t, queue, io.Discard}
		r.work(1, func(ctx context.Context, _ *worker.RawTask) error {
			return steps.Exec(ctx, "call", func(context.Context) error { return failure }, steps.MaxAttempts(4), backoff)
		})
		id := r.add("job")
		eventually.True(t, "the step has failed three times", func() bool {
			task, err := r.Get(t.Context(), id)
			r.check(err)
			return len(task.StepErrors) == 3
		})
		addr, err := own.HTTPAddr()
		r.check(err)
		resp, err := http.Get("http://" + addr + "/metrics")
		r.check(err)
		metrics, err := io.ReadAll(resp.Body)
		r.check(err)
		resp.Body.Close()
		age := regexp.MustCompile(`rowlock_queue_failing_seconds{queue="` + queue + `"} (.+)`).FindSubmatch(metrics)
		if age == nil || (string(age[1]) == "0") != (queue == "limited") {
			t.Errorf("queue %s: got the metric %q, want 0 only after RetryAfter", queue, age)
		}
	}
}
