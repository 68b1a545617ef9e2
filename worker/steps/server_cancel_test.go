package steps_test

import (
	"context"
	"errors"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

func TestCancellationInterruptsAWaitThatIsBeingWritten(t *testing.T) {
	for name, wait := range map[string]func(context.Context) error{
		"sleep":       func(ctx context.Context) error { return steps.Sleep(ctx, "slow", time.Hour) },
		"sleep until": func(ctx context.Context) error { return steps.SleepUntil(ctx, "slow", time.Now().Add(time.Hour)) },
		"signal": func(ctx context.Context) error {
			_, err := steps.Wait[int](ctx, "slow", 0)
			return err
		},
		"race": func(ctx context.Context) error {
			timer, err := steps.Timer(ctx, "timer", time.Hour)
			if err == nil {
				_, err = steps.First(ctx, "slow", []steps.Handle{timer})
			}
			return err
		},
		"retry": func(ctx context.Context) error {
			return steps.Exec(ctx, "slow", func(context.Context) error { return io.EOF },
				steps.MaxAttempts(2), steps.Backoff(client.BackoffPolicy{Delays: []time.Duration{time.Hour}}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			var once sync.Once
			writing, stopped := make(chan struct{}), make(chan struct{})
			r := newRig(t, onWrite(func(req *pb.WriteJournalRequest, send func() error) error {
				if req.GetWrites()[0].GetName() == "slow" {
					once.Do(func() { close(writing) })
					<-stopped
					time.Sleep(100 * time.Millisecond) // fixed wait: gives the step's interruption time to overtake this write
				}
				return send()
			}))
			r.work(1, func(ctx context.Context, task *worker.RawTask) error {
				return steps.Parallel(ctx, wait, func(ctx context.Context) error {
					err := steps.Exec(ctx, "train", func(inner context.Context) error {
						defer close(stopped)
						<-writing
						_, err := r.CancelGracefully(ctx, time.Hour, task.ID)
						<-inner.Done()
						return errors.Join(err, inner.Err())
					})
					if errors.Is(err, steps.ErrTaskCancelled) {
						return nil // only the wait can end the task
					}
					return err
				})
			})
			r.until(r.add("job"), "cancelled")
		})
	}
}

func TestCancellationInterruptsAWaitThatBeganDuringAnEarlierShield(t *testing.T) {
	r := newRig(t, client.Config{})
	r.work(1, func(ctx context.Context, task *worker.RawTask) error {
		shielded, waiting := make(chan struct{}), make(chan struct{})
		return steps.Parallel(ctx, func(ctx context.Context) error {
			defer close(waiting)
			<-shielded
			_, err := steps.Wait[int](ctx, "never", 0)
			return err
		}, func(ctx context.Context) error {
			err := steps.Shield(ctx, func() error {
				close(shielded)
				return steps.Exec(ctx, "audit", func(ctx context.Context) error {
					<-waiting
					_, err := r.CancelGracefully(ctx, time.Hour, task.ID)
					return err
				})
			})
			_ = steps.Exec(ctx, "work", func(context.Context) error { return nil }) // only the wait can end the task
			return err
		})
	})
	r.until(r.add("job"), "cancelled")
}
