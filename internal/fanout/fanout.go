// Package fanout sends many independent requests of one command at once. The servers commit concurrent
// writes together, so that is much faster than sending them in turn.
package fanout

import (
	"context"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

// width is the number of calls that run at once.
const width = 64

// Each calls do for each index in [0, n) concurrently. It stops at the first error and returns it, or
// the context's error if that ends first.
func Each(ctx context.Context, n int, do func(ctx context.Context, i int) error) error {
	var next atomic.Int64
	callers, ctx := errgroup.WithContext(ctx)
	for range min(n, width) {
		callers.Go(func() error {
			for {
				i := int(next.Add(1) - 1)
				if i >= n {
					return nil
				}
				if err := ctx.Err(); err != nil {
					return err
				}
				if err := do(ctx, i); err != nil {
					return err
				}
			}
		})
	}
	return callers.Wait()
}
