//go:build system

package workloads

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

const day = 24 * time.Hour

// workload is what happens in one queue. Tasks have the default retries.
type workload struct {
	queue  string
	before func(q *queue) // runs a day earlier, if set
	start  func(q *queue)

	// A broken workload fires this alert, from the given minute until the end, and the doctor's finding starts with the given word.
	// A healthy workload has neither an alert nor a finding at any time.
	alert   string
	from    int
	finding string
	also    []string // further alerts that fire from that minute
}

const failing, hung, stuck = "RowlockQueueFailing", "RowlockHandlersHung", "RowlockQueueStuck"

const breakerOpen, failureRate = "RowlockBreakerOpen", "RowlockFailingTasks"

const scheduleUnhealthy = "RowlockScheduleUnhealthy"

// subject returns what the alert is about, which is both its label and the doctor's check.
func (w workload) subject() string {
	if w.alert == scheduleUnhealthy {
		return "schedule"
	}
	return "queue"
}

var workloads = []workload{
	// Broken.
	{queue: "hourly-task-always-fails", alert: failing, from: 20, finding: "failing", start: func(q *queue) {
		q.work(1, failFirst(1000))
		q.every(time.Hour, 1)
	}},
	{queue: "fails-beside-a-healthy-schedule", alert: failing, from: 20, finding: "failing", start: func(q *queue) {
		q.work(1, failIf(func(t *worker.RawTask) bool { return t.Schedule == "" }))
		q.scheduleEvery(10 * time.Minute)
		q.every(time.Hour, 1)
	}},
	{queue: "backfill-fails", alert: failing, from: 20, finding: "failing", start: func(q *queue) {
		began := time.Now()
		q.work(1, failIf(func(t *worker.RawTask) bool { return t.NominalAt.Before(began) }))
		q.scheduleEvery(10 * time.Minute)
		_, err := q.app.Schedules().Backfill(q.ctx, q.name, client.Backfill{From: began.Add(-time.Hour)})
		q.check(err)
	}},
	{queue: "ten-fail-and-a-slow-one-succeeds", alert: failing, from: 30, finding: "failing", start: func(q *queue) {
		q.work(2, func(ctx context.Context, t *worker.RawTask) error {
			if isFirst(t) {
				return sleep(ctx, 2*time.Minute)
			}
			return errDown
		})
		q.enqueue(11)
	}},
	{queue: "acknowledged-run-hangs", alert: scheduleUnhealthy, from: 30, finding: "blocked", start: func(q *queue) {
		var acknowledged atomic.Bool
		q.work(1, func(ctx context.Context, _ *worker.RawTask) error {
			if acknowledged.Load() {
				return sleep(ctx, 7*day)
			}
			return errDown
		})
		q.scheduleEvery(5 * time.Minute)
		time.AfterFunc(8*time.Minute, func() {
			q.acknowledge()
			acknowledged.Store(true)
		})
	}},
	{queue: "every-task-gets-422", alert: failing, from: 30, finding: "failing", start: func(q *queue) {
		q.post(q.endpoint(http.StatusUnprocessableEntity))
		q.every(12*time.Minute, 1)
	}},
	{queue: "dead-letters-move-away", alert: failing, from: 20, finding: "failing", start: func(q *queue) {
		q.set(client.QueueSettings{DeadLetterQueue: "dead"})
		q.post(q.endpoint(http.StatusUnprocessableEntity))
		q.enqueue(3)
	}},
	{queue: "step-always-fails", alert: failing, from: 20, finding: "failing", start: func(q *queue) {
		q.work(1, func(ctx context.Context, _ *worker.RawTask) error {
			return steps.Exec(ctx, "charge", func(context.Context) error { return errDown }, steps.MaxAttempts(100))
		})
		q.enqueue(1)
	}},
	{queue: "proxy-responds-with-502", alert: failing, from: 20, finding: "failing", start: func(q *queue) {
		q.post(q.endpoint(http.StatusBadGateway))
		q.enqueue(8)
	}},
	{queue: "handlers-hang", alert: hung, from: 35, finding: "hung", start: func(q *queue) {
		q.work(4, takes(7*day, nil))
		q.enqueue(64)
	}},
	{queue: "handlers-hang-and-log", alert: hung, from: 35, finding: "hung", start: func(q *queue) {
		q.work(4, takes(7*day, func(_ context.Context, t *worker.RawTask, _ int) error {
			_, err := fmt.Fprintln(t.Output(), "waiting for a lock")
			return err
		}))
		q.enqueue(64)
	}},
	{queue: "handlers-hang-on-a-batch", alert: hung, from: 35, finding: "hung", start: func(q *queue) {
		q.work(4, takes(7*day, nil))
		batch, err := q.app.Batches().Create(q.ctx, client.NewBatch{})
		if q.check(err) {
			q.enqueue(2000, client.InBatch(batch.ID))
		}
	}},
	{queue: "endpoint-refuses-connections", alert: stuck, from: 10, finding: "stuck", start: func(q *queue) {
		q.post(q.closedPort())
		q.enqueue(8)
	}},
	{queue: "endpoint-responds-with-503", alert: stuck, from: 10, finding: "stuck", start: func(q *queue) {
		q.post(q.endpoint(http.StatusServiceUnavailable))
		q.enqueue(8)
	}},
	{queue: "workers-are-lost", alert: "RowlockNoWorkers", from: 20, finding: "no worker", start: func(q *queue) {
		time.AfterFunc(10*time.Minute, q.work(1, takes(time.Minute, nil)))
		q.enqueue(60)
	}},

	// Broken, with a circuit breaker.
	{
		queue: "breaker-stays-open", alert: breakerOpen, from: 35, finding: "breaker",
		also: []string{failing, failureRate, "RowlockQueueGrowing"},
		start: func(q *queue) {
			q.set(client.QueueSettings{Breaker: client.BreakerKind})
			q.work(4, failFirst(1000))
			q.every(time.Minute, 20)
		},
	},
	{
		queue: "breaker-probes-time-out", alert: breakerOpen, from: 30, finding: "breaker",
		also: []string{failing, failureRate},
		start: func(q *queue) {
			q.set(client.QueueSettings{Breaker: client.BreakerKind, Timeout: 5 * time.Minute})
			q.work(5, takes(day, nil))
			q.enqueue(60)
		},
	},
	{queue: "breaker-loses-its-workers", alert: "RowlockNoWorkers", from: 20, finding: "no worker", start: func(q *queue) {
		q.set(client.QueueSettings{Breaker: client.BreakerKind})
		time.AfterFunc(10*time.Minute, q.work(1, failFirst(1000)))
		q.enqueue(60)
	}},
	{queue: "breaker-beside-a-stuck-task", alert: stuck, from: 10, finding: "stuck", start: func(q *queue) {
		q.set(client.QueueSettings{Breaker: client.BreakerKey})
		q.work(1, failFirst(1000))
		q.enqueue(600, client.FairKey("acme"))
		_, err := q.app.Enqueue(q.ctx, client.Raw("unknown", nil), client.Queue(q.name))
		q.check(err)
	}},

	// Healthy.
	{queue: "breaker-closes-after-three-minutes", start: func(q *queue) {
		began := time.Now()
		q.set(client.QueueSettings{Breaker: client.BreakerKind})
		q.work(4, failIf(func(*worker.RawTask) bool { return time.Since(began) < 3*time.Minute }))
		q.enqueue(200)
	}},
	{queue: "breaker-of-one-small-customer", start: func(q *queue) {
		q.set(client.QueueSettings{Breaker: client.BreakerKey})
		q.work(100, failIf(func(t *worker.RawTask) bool { return t.FairKey == "acme" }))
		q.enqueue(8, client.FairKey("acme"))
		q.every(time.Minute, 100, client.FairKey("globex"))
	}},
	{queue: "one-failure-and-a-retry", start: func(q *queue) {
		q.work(1, failFirst(1))
		q.enqueue(1)
	}},
	{queue: "one-bad-row-among-200", start: func(q *queue) {
		q.work(1, failIf(isFirst))
		q.enqueue(200)
	}},
	{queue: "one-bad-row-and-a-later-retry", start: func(q *queue) {
		q.work(1, func(ctx context.Context, t *worker.RawTask) error {
			switch {
			case t.FairKey == "":
				return failIf(isFirst)(ctx, t)
			case t.Attempt == 1:
				return errDown
			}
			return sleep(ctx, 10*time.Minute)
		})
		q.enqueue(2)
		q.enqueue(1, client.FairKey("later"), client.Delay(20*time.Minute))
	}},
	{queue: "weekly-job-fails-three-times", start: func(q *queue) {
		q.work(1, failFirst(3))
		q.every(7*day, 1)
	}},
	{queue: "one-percent-fails", start: func(q *queue) {
		q.work(100, func(ctx context.Context, t *worker.RawTask) error {
			if isFirst(t) {
				return failFirst(1)(ctx, t)
			}
			return nil
		})
		q.every(time.Minute, 100)
	}},
	{queue: "burst-drains", start: func(q *queue) {
		q.work(1000, takes(time.Minute, nil))
		q.enqueue(100_000)
	}},
	{queue: "delayed-by-a-week", start: func(q *queue) {
		q.work(1, succeed)
		q.enqueue(200, client.Delay(7*day))
	}},
	{queue: "recovers-and-sleeps-in-a-step", start: func(q *queue) {
		q.work(4, func(ctx context.Context, t *worker.RawTask) error {
			if err := failFirst(3)(ctx, t); err != nil {
				return err
			}
			return steps.Sleep(ctx, "trial", 7*day)
		})
		q.enqueue(3)
	}},
	{queue: "one-task-a-day", start: func(q *queue) {
		q.set(client.QueueSettings{Rate: client.RateLimit{Tasks: 1, Per: day}})
		q.work(1, succeed)
		q.enqueue(200)
	}},
	{queue: "paused-after-failures", start: func(q *queue) {
		q.work(1, failFirst(1000))
		q.enqueue(1)
		time.AfterFunc(time.Minute, func() {
			q.check(q.app.Queues().Pause(q.ctx, q.name))
			q.enqueue(200)
		})
	}},
	{queue: "key-held-after-failures", start: func(q *queue) {
		q.work(1, failFirst(1000))
		q.enqueue(1, client.FairKey("acme"))
		time.AfterFunc(time.Minute, func() {
			_, err := q.app.Queues().Hold(q.ctx, q.name, client.HoldTarget{FairKey: "acme"}, day, "")
			q.check(err)
			q.enqueue(200, client.FairKey("acme"))
		})
	}},
	{queue: "key-gets-429", start: func(q *queue) {
		q.post(q.endpoint(http.StatusTooManyRequests))
		q.enqueue(8, client.FairKey("acme"))
	}},
	{queue: "key-gets-retry-after", start: func(q *queue) {
		q.work(1, func(context.Context, *worker.RawTask) error { return worker.RetryAfter(errDown, 10*time.Minute) })
		q.enqueue(4, client.FairKey("acme"))
	}},
	{queue: "first-task-after-a-day", before: func(q *queue) {
		q.work(1, failFirst(3))
		q.enqueue(1)
	}, start: func(q *queue) {
		q.work(1, takes(10*time.Minute, nil))
		q.enqueue(1)
	}},
	{queue: "long-tasks-report-progress", start: func(q *queue) {
		q.work(2, takes(2*time.Hour, func(_ context.Context, t *worker.RawTask, n int) error {
			t.Progress(n, "")
			return nil
		}))
		q.enqueue(60)
	}},
	{queue: "long-tasks-record-steps", start: func(q *queue) {
		q.work(2, takes(2*time.Hour, func(ctx context.Context, _ *worker.RawTask, n int) error {
			return steps.Exec(ctx, fmt.Sprint("part ", n), func(context.Context) error { return nil })
		}))
		q.enqueue(60)
	}},
	{queue: "long-tasks-have-a-timeout", start: func(q *queue) {
		q.work(2, takes(2*time.Hour, nil))
		q.enqueue(60, client.Timeout(3*time.Hour))
	}},
}

var errDown = errors.New("password authentication failed")

func succeed(context.Context, *worker.RawTask) error { return nil }

func isFirst(t *worker.RawTask) bool { return string(t.Payload) == "0" }

// failIf returns a handler that fails all attempts of the tasks that match.
func failIf(matches func(*worker.RawTask) bool) worker.HandlerFunc {
	return func(_ context.Context, t *worker.RawTask) error {
		if matches(t) {
			return errDown
		}
		return nil
	}
}

// failFirst returns a handler that fails the first n attempts of each task.
func failFirst(n int) worker.HandlerFunc {
	return func(_ context.Context, t *worker.RawTask) error {
		if t.Attempt <= n {
			return errDown
		}
		return nil
	}
}

// takes returns a handler that succeeds after d. It calls report, if set, every 20 minutes.
func takes(d time.Duration, report func(ctx context.Context, t *worker.RawTask, n int) error) worker.HandlerFunc {
	const period = 20 * time.Minute
	return func(ctx context.Context, t *worker.RawTask) (err error) {
		for n, left := 1, d; left > 0 && err == nil; n, left = n+1, left-period {
			if err = sleep(ctx, min(left, period)); err == nil && report != nil {
				err = report(ctx, t, n)
			}
		}
		return err
	}
}
