package steps_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

const day = 24 * time.Hour

func TestThreeDayTrialSendsThreeMails(t *testing.T) {
	mails := 0
	r := run(t, func(ctx context.Context) error {
		start, err := steps.Now(ctx, "start")
		for i := 0; err == nil && i < 50; i++ {
			var now time.Time
			if now, err = steps.Now(ctx, fmt.Sprint("now/", i)); err != nil || !now.Before(start.Add(3*day)) {
				break
			}
			if err = steps.Exec(ctx, fmt.Sprint("mail/", i), func(context.Context) error { mails++; return nil }); err == nil {
				err = steps.SleepUntil(ctx, fmt.Sprint("night/", i), now.Add(day))
			}
		}
		return err
	})
	if r.Kind != worker.Completed || mails != 3 || r.Elapsed.Round(time.Second) != 3*day {
		t.Errorf("got %v (%v) with %d mails after %v, want 3 mails in 3 days", r.Kind, r.Err, mails, r.Elapsed)
	}
}

func TestChildContinuesTheClockOfItsParent(t *testing.T) {
	var start, inChild time.Time
	child := workertest.ChildFunc("child", func(ctx context.Context, _ *worker.RawTask) (err error) {
		inChild, err = steps.Now(ctx, "now")
		return err
	})
	r := run(t, func(ctx context.Context) error {
		start, _ = steps.Now(ctx, "start")
		_ = steps.Sleep(ctx, "trial", 3*day)
		future, err := steps.Spawn[int](ctx, "child", client.Raw("child", nil))
		if err == nil {
			_, err = future.Result(ctx)
		}
		return err
	}, child)
	if got := inChild.Sub(start); r.Kind != worker.Completed || got != 3*day {
		t.Errorf("got %v (%v), and the child ran after %v, want 3 days", r.Kind, r.Err, got)
	}
}

func TestNowIsTheSameAfterARerun(t *testing.T) {
	r, times := newRig(t, client.Config{}), make(chan time.Time, 10)
	r.work(1, func(ctx context.Context, _ *worker.RawTask) error {
		now, err := steps.Now(ctx, "start")
		if times <- now; err != nil {
			return err
		}
		return steps.Sleep(ctx, "rest", 50*time.Millisecond)
	})
	id := r.add("job")
	r.until(id, "completed")
	id, err := r.RetryFromStep(t.Context(), id, "rest", client.UnfinishedOnly(false))
	r.check(err)
	r.until(id, "completed")
	first := <-times
	if len(times) < 1 || first.Nanosecond()%1e6 != 0 || first.Location() != time.UTC || time.Since(first).Abs() > time.Hour {
		t.Fatalf("got %v and %d further times, want a recent time in whole milliseconds of UTC, and replays", first, len(times))
	}
	for len(times) > 0 {
		if got := <-times; !got.Equal(first) {
			t.Errorf("got %v in a replay, want %v", got, first)
		}
	}
}
