//go:build system

package workloads

import (
	"context"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/test/sim"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/webhook"
)

// queue has the producer and the worker of one workload.
type queue struct {
	t    *testing.T
	ctx  context.Context
	name string
	app  *sim.Program
}

// check reports whether err is nil. An error fails the test, unless that has ended.
func (q *queue) check(err error) bool {
	if err != nil && q.ctx.Err() == nil {
		q.t.Errorf("%s: %v", q.name, err)
	}
	return err == nil
}

func (q *queue) set(s client.QueueSettings) {
	_, err := q.app.Queues().Set(q.ctx, q.name, s)
	q.check(err)
}

// scheduleEvery creates a schedule with the queue's name. The period must divide an hour.
func (q *queue) scheduleEvery(period time.Duration) {
	expression := "*/" + strconv.Itoa(int(period.Minutes())) + " * * * *"
	_, err := q.app.Schedules().Put(q.ctx, q.name, expression, client.Raw("job", nil), client.TaskOptions(client.Queue(q.name)))
	q.check(err)
}

// acknowledge acknowledges the problems of the queue's schedule.
func (q *queue) acknowledge() {
	s, err := q.app.Schedules().Get(q.ctx, q.name)
	if q.check(err) {
		q.check(q.app.Schedules().Acknowledge(q.ctx, q.name, s.Health.LatestProblemAt, ""))
	}
}

// enqueue adds n tasks, whose payloads count from 0.
func (q *queue) enqueue(n int, options ...client.Option) {
	tasks, options := make([]client.NewTask, n), append(options, client.Queue(q.name))
	for i := range tasks {
		tasks[i] = client.NewTask{Args: client.Raw("job", []byte(strconv.Itoa(i))), Options: options}
	}
	_, err := q.app.EnqueueMany(q.ctx, tasks)
	q.check(err)
}

// every enqueues n tasks now and after each period.
func (q *queue) every(period time.Duration, n int, options ...client.Option) {
	go func() {
		for q.enqueue(n, options...); sleep(q.ctx, period) == nil; {
			q.enqueue(n, options...)
		}
	}()
}

func (q *queue) work(concurrency int, handler worker.HandlerFunc) (stop func()) {
	_, stop = q.app.StartWorker(worker.Config{Name: q.name, Queues: map[string]int{q.name: 1}, Concurrency: concurrency}, "job", handler)
	return stop
}

// post works as `rowlock worker --http` does.
func (q *queue) post(url string) {
	handler, err := webhook.Handler(webhook.Config{URL: url, Client: q.app.HTTP, PauseWorker: true})
	if q.check(err) {
		q.work(4, handler)
	}
}

// endpoint returns a URL that always responds with the status.
func (q *queue) endpoint(status int) string {
	return q.app.Serve(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) })
}

// closedPort returns a URL that refuses connections.
func (q *queue) closedPort() string {
	url := q.endpoint(http.StatusOK)
	return url[:strings.LastIndex(url, ":")] + ":1"
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
