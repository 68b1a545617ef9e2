package workertest_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

// TestChildrenFollowTheParentsClock checks which steps a child takes that sleeps for an hour, while its parent waits for half an hour.
func TestChildrenFollowTheParentsClock(t *testing.T) {
	for name, c := range map[string]struct {
		race    []steps.FirstOption
		options []workertest.Option
		want    []string
	}{
		"it loses a race":         {want: []string{"before", "parent"}},
		"it outlives its parent":  {race: []steps.FirstOption{steps.Keep()}, want: []string{"before", "parent", "after"}},
		"its parent is cancelled": {options: []workertest.Option{workertest.CancelAfter(time.Minute, 0)}, want: []string{"before"}},
		"it gets a grace period": {
			options: []workertest.Option{workertest.CancelAfter(time.Minute, time.Minute)}, want: []string{"before", "compensate"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			var got []string
			note := func(ctx context.Context, name string) error {
				return steps.Do(ctx, name, func(context.Context) error { got = append(got, name); return nil })
			}
			child := func(ctx context.Context, _ *worker.RawTask) error {
				err := errors.Join(note(ctx, "before"), steps.Sleep(ctx, "sleep", time.Hour))
				if errors.Is(err, steps.ErrTaskCancelled) {
					return note(ctx, "compensate")
				} else if err != nil {
					return err
				}
				return note(ctx, "after")
			}
			parent := func(ctx context.Context, _ *worker.RawTask) error {
				spawned, spawnErr := steps.Spawn[struct{}](ctx, "child", client.Raw("child", nil))
				timer, timerErr := steps.Timer(ctx, "timer", 30*time.Minute)
				if err := errors.Join(spawnErr, timerErr); err != nil {
					return err
				}
				if _, err := steps.First(ctx, "race", []steps.Handle{spawned, timer}, c.race...); err != nil {
					return err
				}
				return note(ctx, "parent")
			}
			workertest.RunRaw(t, parent, "parent", nil, append(c.options, workertest.ChildFunc("child", child))...)
			if !slices.Equal(got, c.want) {
				t.Errorf("the steps were %v, want %v", got, c.want)
			}
		})
	}
}
