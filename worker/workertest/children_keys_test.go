package workertest_test

import (
	"context"
	"slices"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

type visit struct{}

func (visit) Kind() string { return "visit" }

func TestChildInheritsTheFairKeyWithinItsQueue(t *testing.T) {
	var keys []string
	child := func(_ context.Context, t *worker.RawTask) error {
		keys = append(keys, t.FairKey)
		return nil
	}
	parent := func(ctx context.Context, _ *worker.Task[visit]) error {
		for i, option := range []client.Option{client.Priority(1), client.FairKey("own"), client.Queue("other")} {
			handle, err := steps.Spawn[any](ctx, string(rune('a'+i)), client.Raw("child", nil), option)
			if err == nil {
				_, err = handle.Result(ctx)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
	acme := workertest.Task(func(t *worker.RawTask) { t.FairKey = "acme" })
	r := workertest.Run(t, parent, visit{}, acme, workertest.ChildFunc("child", child))
	if want := []string{"acme", "own", ""}; !slices.Equal(keys, want) {
		t.Errorf("got the keys %q (%v), want %q", keys, r.Err, want)
	}
}
