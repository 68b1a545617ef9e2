package workertest_test

import (
	"bytes"
	"context"
	"math/rand/v2"
	"testing"

	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/workertest"
)

// TestOptionsConfigureAttempt checks that options set the attempt, the task and the middleware, and can simulate a lost lease.
func TestOptionsConfigureAttempt(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	var order []string
	layer := func(name string) worker.Middleware {
		return func(next worker.HandlerFunc) worker.HandlerFunc {
			return func(ctx context.Context, t *worker.RawTask) error {
				order = append(order, name)
				return next(ctx, t)
			}
		}
	}
	handler := func(ctx context.Context, raw *worker.Task[SendEmail]) error {
		if raw.Attempt != 3 || raw.Labels["a"] != "b" {
			t.Errorf("attempt %d, labels %v", raw.Attempt, raw.Labels)
		}
		cancel(worker.ErrLeaseLost)
		<-ctx.Done()
		return ctx.Err()
	}
	r := workertest.Run(t, handler, SendEmail{},
		workertest.Context(ctx),
		workertest.Attempt(3),
		workertest.Task(func(t *worker.RawTask) { t.Labels = map[string]string{"a": "b"} }),
		workertest.Use(layer("outer"), layer("inner")))
	if r.Kind != worker.Released || len(order) != 2 || order[0] != "outer" {
		t.Errorf("got %v, order %v", r.Kind, order)
	}
}

func TestResultBytesRoundTrip(t *testing.T) {
	random := rand.NewChaCha8([32]byte{})
	values := [][]byte{[]byte("{}"), []byte("[1,256]"), []byte(`"a b"`)}
	for size := range 30 {
		values = append(values, make([]byte, size+1))
		random.Read(values[len(values)-1])
	}
	for _, want := range values {
		for _, value := range []any{want, &want} { // the pointer is stored as JSON
			var got []byte
			r := workertest.RunRaw(t, func(_ context.Context, task *worker.RawTask) error { return task.SetResult(value) }, "k", nil)
			if err := r.Decode(&got); err != nil || !bytes.Equal(got, want) {
				t.Errorf("a %T: got %q (%v), want %q", value, got, err, want)
			}
		}
	}
}
