//go:build system

package conformance

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/clienttest"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/workertest"
)

// playEach runs a subtest for each scenario that a double can play.
func playEach(t *testing.T, can func(*scenario) bool, play func(*testing.T, *scenario)) {
	t.Helper()
	played := 0
	for _, s := range scenarios(t) {
		if can(&s) {
			played++
			t.Run(s.Name, func(t *testing.T) {
				t.Parallel()
				play(t, &s)
			})
		}
	}
	if played == 0 {
		t.Error("no scenario was played")
	}
}

// TestMemory plays the scenarios without handlers, because clienttest.Memory runs no tasks.
func TestMemory(t *testing.T) {
	t.Parallel()
	playEach(t, func(s *scenario) bool { return len(s.Handlers) == 0 }, func(t *testing.T, s *scenario) {
		t.Helper()
		m := clienttest.NewMemory(t)
		(&run{queue: "q", client: m.Client(), memory: m}).play(t, s)
	})
}

// enqueued is a task as a program defines it, with its options.
type enqueued struct {
	step    *enqueueStep
	options []client.Option
}

func (e enqueued) Kind() string                    { return e.step.Kind }
func (e enqueued) EnqueueOptions() []client.Option { return e.options }
func (e enqueued) MarshalJSON() ([]byte, error)    { return json.Marshal(e.step.Payload) }

// TestWorkertest plays the scenarios of one task. workertest.Run makes one attempt, so the test retries as a server would.
func TestWorkertest(t *testing.T) {
	t.Parallel()
	playEach(t, func(s *scenario) bool { return s.Attempts }, func(t *testing.T, s *scenario) {
		t.Helper()
		step, want := s.Steps[0].Enqueue, s.Steps[1].Wait
		options, err := step.of(&run{queue: "q"})
		if err != nil {
			t.Fatal(err)
		}
		k, got := newKind(s.Handlers[step.Kind]), &client.TaskInfo{}
		handler := func(ctx context.Context, task *worker.Task[enqueued]) error {
			got.MaxAttempts = task.MaxAttempts
			return k.handle(ctx, task.RawTask)
		}
		for got.State == "" {
			got.Attempt++
			settle(got, workertest.Run(t, handler, enqueued{step, options}, workertest.Attempt(got.Attempt)).Outcome)
		}
		if err := want.check(got); err != nil {
			t.Error(err)
		}
	})
}

// settle changes a task as a server does for an outcome. The state stays empty until the task ends.
func settle(t *client.TaskInfo, o worker.Outcome) {
	switch {
	case o.Kind == worker.Completed:
		t.State, t.Result = client.Completed, o.Result
	case slices.Contains([]worker.OutcomeKind{worker.Failed, worker.FailedForGood}, o.Kind):
		t.RetryCount++
		t.Errors = append(t.Errors, client.TaskError{Message: fmt.Sprint(o.Err)})
		if o.Kind == worker.FailedForGood {
			t.State, t.Reason = client.DeadLetter, "failed"
		} else if t.RetryCount >= t.MaxAttempts {
			t.State, t.Reason = client.DeadLetter, "attempts_exhausted"
		}
	default:
		t.Attempt--
	}
}
