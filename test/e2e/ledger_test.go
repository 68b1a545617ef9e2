//go:build system

package e2e

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/rowlock/rowlock/client"
)

// ledger records what the servers have acknowledged, independently of them.
type ledger struct {
	mu        sync.Mutex // guards the fields below
	accepted  []string   // IDs of tasks whose enqueue was acknowledged
	completed map[string]bool
	order     []string // the keys of completed, in order of completion
	again     []string // tasks that were leased after their completion was acknowledged
	checked   struct{ accepted, completed int }
}

func newLedger() *ledger { return &ledger{completed: map[string]bool{}} }

// accept records an acknowledged enqueue.
func (l *ledger) accept(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.accepted = append(l.accepted, id)
}

// lease records that a task was leased.
func (l *ledger) lease(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.completed[id] {
		l.again = append(l.again, id)
	}
}

// complete records an acknowledged completion.
func (l *ledger) complete(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.completed[id] {
		l.completed[id] = true
		l.order = append(l.order, id)
	}
}

// counts returns how many enqueues and completions were acknowledged.
func (l *ledger) counts() (accepted, completed int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.accepted), len(l.completed)
}

// unchecked returns the enqueues and completions that were acknowledged since its last call.
func (l *ledger) unchecked() (accepted, completed []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	accepted, completed = l.accepted[l.checked.accepted:], l.order[l.checked.completed:]
	l.checked.accepted, l.checked.completed = len(l.accepted), len(l.order)
	return accepted, completed
}

// checkRecent verifies the enqueues and completions that were acknowledged since its last call.
func (l *ledger) checkRecent(t *testing.T, c *client.Client) {
	t.Helper()
	accepted, completed := l.unchecked()
	l.check(t, c, accepted, completed)
}

// checkAll verifies all acknowledged enqueues and completions.
func (l *ledger) checkAll(t *testing.T, c *client.Client) {
	t.Helper()
	l.mu.Lock()
	accepted, completed := l.accepted, l.order
	l.mu.Unlock()
	l.check(t, c, accepted, completed)
}

func (l *ledger) check(t *testing.T, c *client.Client, accepted, completed []string) {
	t.Helper()
	l.mu.Lock()
	again := l.again
	l.mu.Unlock()
	if len(again) > 0 {
		t.Errorf("%d tasks ran again though their completion was acknowledged: %v", len(again), again[0])
	}
	problems := inParallel(limited(t), accepted, func(ctx context.Context, id string) error {
		task, err := c.Get(ctx, id, client.OmitPayload())
		if err == nil && task.State == client.Completed {
			l.complete(id) // reading a completed task also acknowledges the completion
		}
		return err
	})
	problems = append(problems, inParallel(limited(t), completed, func(ctx context.Context, id string) error {
		task, err := c.Get(ctx, id, client.OmitPayload())
		if err == nil && task.State != client.Completed {
			err = fmt.Errorf("its completion was acknowledged, and it is %s", task.State)
		}
		return err
	})...)
	if len(problems) > 0 {
		t.Fatalf("%d of %d acknowledged enqueues and %d completions are wrong: %v",
			len(problems), len(accepted), len(completed), errors.Join(problems[:min(5, len(problems))]...))
	}
}

// inParallel calls f for each ID and returns the errors.
func inParallel(ctx context.Context, ids []string, f func(context.Context, string) error) []error {
	var (
		wait     sync.WaitGroup
		mu       sync.Mutex
		problems []error
	)
	work := make(chan string)
	for range 32 {
		wait.Go(func() {
			for id := range work {
				if err := f(ctx, id); err != nil {
					mu.Lock()
					problems = append(problems, fmt.Errorf("task %s: %w", id, err))
					mu.Unlock()
				}
			}
		})
	}
	for _, id := range ids {
		work <- id
	}
	close(work)
	wait.Wait()
	return problems
}
