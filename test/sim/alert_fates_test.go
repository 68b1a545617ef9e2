package sim_test

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/test/sim"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/webhook"
)

// fateLength is the longest time that a fate takes.
const fateLength = 5 * time.Minute

// fate is something that happens to a schedule whose runs otherwise succeed within two seconds.
type fate struct {
	name  string
	pages bool
	every []time.Duration // the intervals to choose from; a run of the daily interval needs a trigger
	// overlap lists the policies to choose from. The default is all of them.
	overlap  []client.Overlap
	deadline time.Duration
	play     func(j *job)
}

var (
	daily      = []time.Duration{24 * time.Hour}
	minutely   = []time.Duration{time.Minute}
	frequently = []time.Duration{10 * time.Second, time.Minute}
	anyPeriod  = []time.Duration{10 * time.Second, time.Minute, 2 * time.Minute, 24 * time.Hour}
	overlaps   = []client.Overlap{
		client.OverlapSkip, client.OverlapAllow, client.OverlapQueueOne, client.OverlapTerminate, client.OverlapCancel, client.OverlapReplaceWaiting,
	}
	keepsRuns = overlaps[:3]
)

// The first minute of a run is a limit of several rules. The fates stay 20 seconds or more away from it, which leaves room for a failover.
var fates = []fate{
	{name: "nothing", every: anyPeriod, play: func(*job) {}},
	{name: "trigger-before-tick", every: frequently, play: func(j *job) {
		j.sleep(time.Until(time.Now().Truncate(time.Minute).Add(2*time.Minute - time.Second)))
		j.trigger()
	}},
	{name: "overrun-within-deadline", every: minutely, overlap: keepsRuns, play: func(j *job) { j.once(takes(80 * time.Second)) }},
	{name: "short-outage", every: anyPeriod, play: func(j *job) { j.without(25*time.Second, j.trigger) }},
	{name: "restart-during-long-run", every: daily, play: func(j *job) {
		j.once(takes(time.Hour))
		j.sleep(2 * time.Minute)
		j.without(30*time.Second, func() {})
	}},
	{name: "pause-cancel-resume", every: anyPeriod, overlap: keepsRuns, play: func(j *job) {
		id := j.once(takes(time.Hour))
		j.check(j.app.Schedules().Pause(j.ctx, j.name))
		j.cancel(id)
		j.sleep(200 * time.Second)
		j.check(j.app.Schedules().Resume(j.ctx, j.name))
	}},
	{name: "resume-before-the-worker", every: daily, play: func(j *job) {
		j.without(3*time.Minute, func() {
			j.trigger()
			j.check(j.app.Schedules().Pause(j.ctx, j.name))
			j.sleep(150 * time.Second)
			j.check(j.app.Schedules().Resume(j.ctx, j.name))
		})
	}},
	{name: "cancel", every: daily, deadline: time.Minute, play: func(j *job) { j.cancel(j.once(takes(time.Hour))) }},
	{name: "quick-retry", every: anyPeriod, overlap: keepsRuns, play: func(j *job) { j.once(failsFor(5 * time.Second)) }},
	{name: "late-failure-quick-retry", every: daily, play: func(j *job) {
		j.once(func(ctx context.Context, task *worker.RawTask) error {
			_ = takes(90*time.Second)(ctx, task)
			return failsFor(25*time.Second)(ctx, task)
		})
	}},
	{name: "late-step-failure", every: daily, play: func(j *job) {
		var failed atomic.Bool
		j.handle(func(ctx context.Context, task *worker.RawTask) error {
			_, err := steps.Run(ctx, "charge", func(ctx context.Context) (bool, error) {
				if failed.Swap(true) {
					return true, takes(20*time.Second)(ctx, task)
				}
				return false, errors.Join(takes(90*time.Second)(ctx, task), errors.New("declined"))
			})
			return err
		}, 3*time.Minute)
	}},
	{name: "own-snooze", every: daily, play: func(j *job) {
		j.once(func(context.Context, *worker.RawTask) error { return worker.Snooze(3 * time.Minute) })
	}},
	{name: "rate-limited-endpoint", every: daily, play: func(j *job) { j.respond(http.StatusTooManyRequests, 3*time.Minute) }},
	{name: "brief-503", every: daily, play: func(j *job) { j.respond(http.StatusServiceUnavailable, 10*time.Second) }},
	{name: "busy-workers-then-restart", every: daily, play: func(j *job) {
		for range jobConcurrency {
			_, err := j.app.Enqueue(j.ctx, client.Raw("other", []byte(`{}`)), client.Queue(j.queue))
			j.check(err)
		}
		j.trigger()
		j.sleep(2 * time.Minute)
		j.without(20*time.Second, func() {})
	}},
	{name: "outage-within-deadline", every: anyPeriod, deadline: 5 * time.Minute, play: func(j *job) { j.without(220*time.Second, j.trigger) }},
	{name: "retry-within-deadline", every: daily, deadline: 5 * time.Minute, play: func(j *job) { j.once(failsFor(3 * time.Minute)) }},
	{name: "lost-ticks-near-a-run", every: frequently[:1], play: func(j *job) {
		j.sleep(20 * time.Second) // until there has been a run
		j.drained(70 * time.Second)
	}},

	{name: "failure", pages: true, every: anyPeriod, overlap: keepsRuns, play: func(j *job) {
		j.once(func(context.Context, *worker.RawTask) error { return worker.Permanent(errors.New("boom")) })
	}},
	{name: "late-success", pages: true, every: minutely, overlap: keepsRuns, play: func(j *job) { j.once(takes(150 * time.Second)) }},
	{name: "missed-deadline", pages: true, every: daily, deadline: time.Minute, play: func(j *job) { j.once(takes(2 * time.Minute)) }},
	{name: "always-superseded", pages: true, every: []time.Duration{2 * time.Second, time.Minute}, overlap: overlaps[3:5], play: func(j *job) {
		j.handle(takes(time.Hour), 4*time.Minute)
	}},
	{name: "slow-retry", pages: true, every: daily, play: func(j *job) { j.once(failsFor(2 * time.Minute)) }},
	{name: "failing-step", pages: true, every: daily, play: func(j *job) {
		until := time.Now().Add(2 * time.Minute)
		j.handle(func(ctx context.Context, _ *worker.RawTask) error {
			_, err := steps.Run(ctx, "charge", func(context.Context) (bool, error) {
				if time.Now().Before(until) {
					return false, errors.New("declined")
				}
				return true, nil
			})
			return err
		}, 4*time.Minute)
	}},
	{name: "lost-tick", pages: true, every: []time.Duration{10 * time.Second, time.Minute}, play: func(j *job) { j.drained(3 * time.Minute) }},
	{name: "no-worker", pages: true, every: daily, play: func(j *job) { j.without(100*time.Second, j.trigger) }},
	{name: "long-outage", pages: true, every: frequently, play: func(j *job) { j.without(4*time.Minute, func() {}) }},
	{name: "outage-past-deadline", pages: true, every: daily, deadline: 2 * time.Minute, play: func(j *job) { j.without(3*time.Minute, j.trigger) }},
	{name: "paused-queue", pages: true, every: daily, play: func(j *job) {
		j.check(j.app.Queues().Pause(j.ctx, j.queue))
		j.trigger()
		j.sleep(100 * time.Second)
		j.check(j.app.Queues().Resume(j.ctx, j.queue))
	}},
	{name: "unavailable-endpoint", pages: true, every: daily, play: func(j *job) { j.respond(http.StatusServiceUnavailable, 100*time.Second) }},
	{name: "unreachable-endpoint", pages: true, every: daily, play: func(j *job) { j.respond(0, 100*time.Second) }},
}

// takes returns a handler that succeeds after d, unless it is cancelled.
func takes(d time.Duration) worker.HandlerFunc {
	return func(ctx context.Context, _ *worker.RawTask) error {
		select {
		case <-time.After(d):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// failsFor returns a handler whose task is retried after d.
func failsFor(d time.Duration) worker.HandlerFunc {
	return func(context.Context, *worker.RawTask) error { return worker.RetryAfter(errors.New("busy"), d) }
}

// jobConcurrency is the number of tasks that a job's worker runs at once.
const jobConcurrency = 4

// job is a schedule with its own queue and worker.
type job struct {
	fate
	t          *testing.T
	ctx        context.Context
	app        *sim.Program
	name       string
	queue      string // the fate's name, so that later rounds add no queues
	overlap    client.Overlap
	every      time.Duration
	handler    atomic.Pointer[worker.HandlerFunc] // replaces the usual handler
	stopWorker func()
}

func startJob(t *testing.T, app *sim.Program, name string, f fate, random *rand.Rand) *job {
	t.Helper()
	if f.overlap == nil {
		f.overlap = overlaps
	}
	j := &job{fate: f, t: t, ctx: t.Context(), app: app, name: name, queue: f.name}
	j.every, j.overlap = f.every[random.IntN(len(f.every))], f.overlap[random.IntN(len(f.overlap))]
	options := []client.ScheduleOption{
		client.OnOverlap(j.overlap), client.SucceedWithin(f.deadline), client.TaskOptions(client.Queue(f.name), client.Timeout(2*time.Hour)),
	}
	if j.every == daily[0] {
		options = append(options, client.StartingAt(time.Now().Add(time.Hour)))
	}
	_, err := app.Schedules().Put(j.ctx, name, "@every "+j.every.String(), client.Raw("job", []byte(`{}`)), options...)
	j.check(err)
	j.startWorker()
	return j
}

func (j *job) check(err error) {
	if err != nil {
		j.t.Errorf("%s: %v", j.name, err)
	}
}

// sleep lets fake time pass, unless the test has ended.
func (j *job) sleep(d time.Duration) { _ = takes(d)(j.ctx, nil) }

func (j *job) startWorker() {
	w, err := worker.New(j.app.Client, worker.Config{
		Name: j.name, Queues: map[string]int{j.queue: 1}, Concurrency: jobConcurrency, GracePeriod: 2 * time.Second, Logger: j.app.Logger, Clock: time.Now,
	})
	j.check(err)
	first := j.stopWorker == nil
	w.HandleFunc("other", func(ctx context.Context, task *worker.RawTask) error {
		if first {
			return takes(time.Hour)(ctx, task)
		}
		return nil
	})
	w.HandleFunc("job", func(ctx context.Context, task *worker.RawTask) error {
		if h := j.handler.Load(); h != nil {
			return (*h)(ctx, task)
		}
		return takes(min(j.every/2, 2*time.Second))(ctx, task)
	})
	ctx, cancel := context.WithCancel(j.ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = w.Run(ctx) // it fails if the cluster is restarting when the worker stops
	}()
	j.stopWorker = func() {
		cancel()
		<-done
	}
}

// trigger starts a run, unless the overlap policy skips it.
func (j *job) trigger() {
	_, err := j.app.Schedules().Trigger(j.ctx, j.name)
	if refused, ok := errors.AsType[*client.Error](err); !ok || refused.Reason != "schedule_overlap" {
		j.check(err)
	}
}

func (j *job) cancel(id string) {
	_, err := j.app.Cancel(j.ctx, id)
	j.check(err)
}

// once lets h handle the next attempt, and returns the task's ID when that has begun.
func (j *job) once(h worker.HandlerFunc) string {
	began := make(chan string, 1)
	j.handler.Store(new(worker.HandlerFunc(func(ctx context.Context, task *worker.RawTask) error {
		if j.handler.Swap(nil) == nil {
			return nil
		}
		began <- task.ID
		return h(ctx, task)
	})))
	j.trigger()
	return <-began
}

// handle triggers a run, and lets h handle all attempts for a time.
func (j *job) handle(h worker.HandlerFunc, d time.Duration) {
	j.handler.Store(&h)
	j.trigger()
	j.sleep(d)
	j.handler.Store(nil)
}

// without stops the worker for a time.
func (j *job) without(d time.Duration, meanwhile func()) {
	until := time.Now().Add(d)
	j.stopWorker()
	meanwhile()
	j.sleep(time.Until(until))
	j.startWorker()
}

// drained makes the queue refuse ticks for a time.
func (j *job) drained(d time.Duration) {
	j.check(j.app.Queues().Drain(j.ctx, j.queue))
	j.sleep(d)
	j.check(j.app.Queues().Resume(j.ctx, j.queue))
}

// respond posts a run to an endpoint that responds with a status for a time. With the status 0, it refuses connections.
func (j *job) respond(status int, d time.Duration) {
	until := time.Now().Add(d)
	handler := func(url string) worker.HandlerFunc {
		h, err := webhook.Handler(webhook.Config{URL: url, Client: j.app.HTTP, PauseWorker: true, Snooze: 15 * time.Second})
		j.check(err)
		return h
	}
	url := j.app.Serve(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		if time.Now().Before(until) {
			w.WriteHeader(status)
		}
	})
	working, refusing := handler(url), handler(url[:strings.LastIndex(url, ":")]+":1")
	j.handle(func(ctx context.Context, task *worker.RawTask) error {
		if status == 0 && time.Now().Before(until) {
			return refusing(ctx, task)
		}
		task.ResumeWorker()
		return working(ctx, task)
	}, d+time.Minute)
}
