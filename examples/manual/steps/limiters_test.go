package steps_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

var users = []string{"ada", "bob", "eve", "joe", "kim", "lee"}

var sending atomic.Int32

func mail(context.Context, string) error {
	defer sending.Add(-1)
	if sending.Add(1) > 5 {
		return worker.Permanent(errors.New("more than five at once"))
	}
	time.Sleep(20 * time.Millisecond) // fixed wait: lets the calls overlap
	return nil
}

// #region limit
func newsletter(ctx context.Context, _ *worker.Task[Order]) error {
	slots := make(chan struct{}, 5)
	var branches []func(context.Context) error
	for _, user := range users {
		branches = append(branches, func(ctx context.Context) error {
			return steps.Exec(ctx, "mail/"+user, func(ctx context.Context) error {
				slots <- struct{}{}
				defer func() { <-slots }()
				if err := ctx.Err(); err != nil {
					return err
				}
				return mail(ctx, user)
			})
		})
	}
	return steps.Parallel(ctx, branches...)
}

// #endregion

func TestAtMostFiveMailsAtOnce(t *testing.T) {
	t.Parallel()
	r := workertest.Run(t, newsletter, Order{})
	fixture.Equal(t, "outcome", r.Kind, worker.Completed)
	fixture.Equal(t, "steps", len(r.Steps), len(users))
}
