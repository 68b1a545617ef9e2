package workertest_test

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

func TestAThousandChildrenAsTheyFinish(t *testing.T) {
	const count = 1000
	seen := 0
	parent := func(ctx context.Context, _ *worker.Task[visit]) error {
		var waiting []steps.Handle
		for i := range count {
			handle, err := steps.Spawn[any](ctx, fmt.Sprint("page/", i), client.Raw("page", nil))
			if err != nil {
				return err
			}
			waiting = append(waiting, handle)
		}
		for seen = 0; len(waiting) > 0; seen++ {
			winner, err := steps.First(ctx, fmt.Sprint("next/", seen), waiting, steps.Keep())
			if err != nil {
				return err
			}
			waiting = slices.DeleteFunc(waiting, func(h steps.Handle) bool { return h.Name() == winner.Name() })
		}
		return nil
	}
	page := workertest.ChildFunc("page", func(context.Context, *worker.RawTask) error { return nil })
	if r := workertest.Run(t, parent, visit{}, page); r.Err != nil || seen != count {
		t.Errorf("saw %d children (%v), want %d", seen, r.Err, count)
	}
}
