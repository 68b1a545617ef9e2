package fanout

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
)

// TestCallsAreConcurrent checks that requests do not wait for each other, and that the first error is returned.
func TestCallsAreConcurrent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var arrived sync.WaitGroup
		arrived.Add(width)
		err := Each(t.Context(), width, func(context.Context, int) error {
			arrived.Done()
			arrived.Wait() // This deadlocks if the calls are sequential.
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	})
	refused := errors.New("refused")
	if err := Each(t.Context(), 1000, func(ctx context.Context, i int) error {
		if i == 3 {
			return refused
		}
		<-ctx.Done()
		return ctx.Err()
	}); !errors.Is(err, refused) {
		t.Errorf("got %v, want the first error", err)
	}
}

// TestInterruptionIsAnError checks that work that was never started is not taken for done.
func TestInterruptionIsAnError(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	err := Each(ctx, 1000, func(context.Context, int) error {
		cancel()
		return nil
	})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want the context's error", err)
	}
}
