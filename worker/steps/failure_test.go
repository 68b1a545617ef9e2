package steps_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

type handlerFunc = func(context.Context) error

// retried runs a handler until it does not fail or has had three attempts.
func retried(t *testing.T, handler handlerFunc, options ...workertest.Option) (r workertest.Result) {
	t.Helper()
	options = append([]workertest.Option{workertest.UseJournal(&workertest.Journal{})}, options...)
	for range 3 {
		if r = run(t, handler, options...); r.Kind != worker.Failed {
			break
		}
	}
	return r
}

func (tr *trace) expect(t *testing.T, r workertest.Result, kind worker.OutcomeKind, want string) {
	t.Helper()
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if got := strings.Join(tr.words, " "); r.Kind != kind || got != want {
		t.Fatalf("%v (%v) after %q with journal %q, want %v after %q", r.Kind, r.Err, got, summary(r.Steps), kind, want)
	}
}

func (tr *trace) has(word string) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return strings.Contains(" "+strings.Join(tr.words, " ")+" ", " "+word+" ")
}

// inGroup runs functions as errgroup.WithContext does.
func inGroup(ctx context.Context, branches ...handlerFunc) error {
	group, ctx := errgroup.WithContext(ctx)
	for _, branch := range branches {
		group.Go(func() error { return branch(ctx) })
	}
	return group.Wait()
}

// inPlainGroup runs functions in goroutines that do not cancel each other.
func inPlainGroup(ctx context.Context, branches ...handlerFunc) error {
	var group errgroup.Group
	for _, branch := range branches {
		group.Go(func() error { return branch(ctx) })
	}
	return group.Wait()
}

var forks = map[string]func(context.Context, ...handlerFunc) error{
	"Parallel": steps.Parallel, "goroutines": inPlainGroup, "errgroup": inGroup,
}

var errDeclined = errors.New("declined")

func TestFailureStandsAfterCleanup(t *testing.T) {
	var tr trace
	j := &workertest.Journal{}
	handler := func(ctx context.Context) error {
		_ = tr.step(ctx, "hold", 0)
		err := tr.step(ctx, "capture it", 1)
		return errors.Join(err, tr.step(ctx, "release", 0))
	}
	r := run(t, handler, workertest.UseJournal(j))
	tr.expect(t, r, worker.FailedForGood, "hold capture it release")
	if text := r.Err.Error(); !strings.Contains(text, `step "release" followed its failure and stays in effect`) ||
		!strings.Contains(text, "--only-step 'capture it'") {
		t.Errorf("the error is %q, want it to name the later step and the repair", text)
	}
	j.Retry()
	tr.expect(t, run(t, handler, workertest.UseJournal(j)), worker.FailedForGood, "hold capture it release")
	if err := j.RetryOnlyStep("capture it"); err != nil {
		t.Fatal(err)
	}
	tr.expect(t, run(t, handler, workertest.UseJournal(j)), worker.Completed, "hold capture it release capture it")
}

func TestStoppedBranchDoesNotRunAfterCompensation(t *testing.T) {
	hotels := map[string]func(context.Context, *trace, func()) error{
		"running": func(ctx context.Context, tr *trace, started func()) error {
			return steps.Exec(ctx, "hotel", func(ctx context.Context) error { started(); <-ctx.Done(); return ctx.Err() }, steps.MaxAttempts(3))
		},
		"not started": func(ctx context.Context, tr *trace, started func()) error {
			if started(); !tr.has("refund") {
				<-ctx.Done()
			}
			return tr.step(ctx, "hotel", 0)
		},
		"waiting": func(ctx context.Context, tr *trace, started func()) error {
			timer, err := steps.Timer(ctx, "nap", time.Minute)
			if started(); err == nil {
				_, err = timer.Result(ctx)
			}
			if err != nil {
				return err
			}
			return tr.step(ctx, "hotel", 0)
		},
	}
	for _, c := range [][2]string{{"errgroup", "running"}, {"errgroup", "not started"}, {"errgroup", "waiting"}, {"Parallel", "waiting"}} {
		t.Run(c[0]+"/"+c[1], func(t *testing.T) {
			var tr trace
			r := run(t, func(ctx context.Context) error {
				started := make(chan struct{}, 1)
				err := forks[c[0]](ctx, func(ctx context.Context) error { return hotels[c[1]](ctx, &tr, func() { started <- struct{}{} }) },
					func(ctx context.Context) error {
						if tr.has("refund") {
							time.Sleep(20 * time.Millisecond) // fixed wait: lets the other branch overtake the replay
						}
						return steps.Exec(ctx, "flight", func(context.Context) error { <-started; return errDeclined }, steps.Final(errDeclined))
					})
				_, failed := errors.AsType[*steps.StepFailedError](err)
				tr.note(fmt.Sprint(failed))
				return errors.Join(tr.step(ctx, "refund", 0), steps.Sleep(ctx, "replay", time.Hour))
			})
			tr.expect(t, r, worker.Completed, "true refund true")
		})
	}
}

func TestStoppedBranchDoesNotRunAfterCheckpoint(t *testing.T) {
	for _, name := range []string{"errgroup", "Parallel"} {
		t.Run(name, func(t *testing.T) {
			var tr trace
			r := run(t, func(ctx context.Context) error {
				started := make(chan struct{})
				_ = forks[name](ctx, func(ctx context.Context) error {
					timer, err := steps.Timer(ctx, "nap", time.Minute)
					if close(started); err == nil {
						_, err = timer.Result(ctx)
					}
					if err != nil {
						return err
					}
					return tr.step(ctx, "hotel", 0)
				}, func(ctx context.Context) error {
					if <-started; tr.has("refund") {
						time.Sleep(20 * time.Millisecond) // fixed wait: lets the other branch overtake the replay
					}
					return steps.Exec(ctx, "flight", func(context.Context) error { return errDeclined }, steps.Final(errDeclined))
				})
				if err := tr.step(ctx, "refund", 0); err != nil {
					return err
				}
				cursor, err := steps.Checkpoint(ctx, "reminders", 0)
				if err != nil {
					return err
				}
				return errors.Join(cursor.Save(ctx, 1), steps.Sleep(ctx, "replay", time.Hour))
			})
			tr.expect(t, r, worker.Completed, "refund")
		})
	}
}

func TestWaitNeitherStarvesNorHidesOtherBranch(t *testing.T) {
	for name, fork := range forks {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var tr trace
			r := retried(t, func(ctx context.Context) error {
				return fork(ctx, func(ctx context.Context) error {
					_, err := steps.Wait[int](ctx, "webhook", 0)
					return err
				}, func(ctx context.Context) error {
					time.Sleep(10 * time.Millisecond) // fixed wait: work outside a step
					if tr.note("token") == 1 {
						return io.ErrClosedPipe
					}
					return tr.step(ctx, "request", 1, steps.MaxAttempts(2), steps.Backoff(quick))
				})
			})
			tr.expect(t, r, worker.Suspended, "token token request token request")
		})
	}
}

func TestFailedAttemptRecordsRunningSteps(t *testing.T) {
	r := run(t, func(ctx context.Context) error {
		started := make(chan struct{})
		go steps.Exec(ctx, "slow", func(context.Context) error {
			close(started)
			time.Sleep(20 * time.Millisecond) // fixed wait: outlasts the handler
			return nil
		})
		<-started
		return io.EOF
	})
	expect(t, r, worker.Failed, "slow:done")
}

// TestStepTimeout runs in fake time, because the handler has only a tenth of its timeout left for the compensation.
func TestStepTimeout(t *testing.T) { synctest.Test(t, testStepTimeout) }

func testStepTimeout(t *testing.T) {
	var tr trace
	hung, runs := make(chan struct{}), make(chan struct{}, 9)
	defer close(hung)
	ignore := func(context.Context) error { runs <- struct{}{}; <-hung; return nil }
	compensated := func(options ...steps.StepOption) handlerFunc {
		return func(ctx context.Context) error {
			if err := steps.Exec(ctx, "ship", ignore, options...); !errors.Is(err, steps.ErrStepTimeout) {
				return err
			}
			return errors.Join(tr.step(ctx, "refund", 0), steps.Sleep(ctx, "replay", time.Hour))
		}
	}
	limit := workertest.Task(func(t *worker.RawTask) { t.Timeout = 100 * time.Millisecond })
	tr.expect(t, run(t, compensated(steps.Timeout(20*time.Millisecond), steps.MaxAttempts(1)), limit), worker.Completed, "refund")
	tr.expect(t, run(t, compensated(steps.MaxAttempts(2)), limit), worker.Completed, "refund refund")
	for range 3 {
		<-runs
	}
	if len(runs) > 0 {
		t.Errorf("the step ran %d times, want 3", 3+len(runs))
	}
}

func panicInStep(context.Context) error { panic("x") }

func TestPanicInLimitedStepKeepsItsStack(t *testing.T) {
	r := run(t, func(ctx context.Context) error { return steps.Exec(ctx, "a", panicInStep, steps.Timeout(time.Hour)) })
	if expect(t, r, worker.Failed, ""); !strings.Contains(r.Err.Error(), "panicInStep") {
		t.Errorf("the error is %q, want the step's stack", r.Err)
	}
}
