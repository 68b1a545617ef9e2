package steps_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

// run runs a handler in test mode.
func run(t *testing.T, handler func(context.Context) error, options ...workertest.Option) workertest.Result {
	t.Helper()
	return workertest.RunRaw(t, func(ctx context.Context, _ *worker.RawTask) error { return handler(ctx) }, "job", nil, options...)
}

// expect checks an outcome and a journal, written as "name:state …".
func expect(t *testing.T, r workertest.Result, kind worker.OutcomeKind, journal string) {
	t.Helper()
	if got := summary(r.Steps); r.Kind != kind || got != journal {
		t.Fatalf("%v (%v) with %q, want %v with %q", r.Kind, r.Err, got, kind, journal)
	}
}

func summary(list []client.Step) string {
	var words []string
	for _, s := range list {
		words = append(words, s.Name+":"+s.State)
	}
	return strings.Join(words, " ")
}

// calls counts how often steps run.
type calls struct {
	mu sync.Mutex
	n  map[string]int
}

func (c *calls) do(ctx context.Context, name string, err error) error {
	return steps.Exec(ctx, name, func(context.Context) error {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.n == nil {
			c.n = map[string]int{}
		}
		c.n[name]++
		return err
	}, steps.MaxAttempts(1))
}

func (c *calls) expect(t *testing.T, want string) {
	t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if got := fmt.Sprint(c.n); got != "map["+want+"]" {
		t.Fatalf("steps ran %s, want %s", got, want)
	}
}

func TestDeployReordersSteps(t *testing.T) {
	var c calls
	journal := workertest.UseJournal(&workertest.Journal{})
	r := run(t, func(ctx context.Context) error {
		return errors.Join(c.do(ctx, "a", nil), c.do(ctx, "removed", nil), c.do(ctx, "b", nil), steps.Sleep(ctx, "nap", time.Hour))
	}, journal, workertest.StopAtSuspension())
	expect(t, r, worker.Suspended, "a:done removed:done b:done nap:pending")
	r = run(t, func(ctx context.Context) error {
		return errors.Join(c.do(ctx, "b", nil), c.do(ctx, "new", nil), steps.Sleep(ctx, "nap", time.Minute), c.do(ctx, "a", nil))
	}, journal)
	expect(t, r, worker.Completed, "a:done removed:done b:done nap:done new:done")
	if c.expect(t, "a:1 b:1 new:1 removed:1"); r.Elapsed != time.Hour {
		t.Errorf("slept for %v", r.Elapsed)
	}
}

// roundTrip checks that the first run and the replay of a step both return want.
func roundTrip[T any](t *testing.T, value, want T) {
	t.Helper()
	r := run(t, func(ctx context.Context) error {
		got, err := steps.Run(ctx, "value", func(context.Context) (T, error) { return value, nil })
		if !reflect.DeepEqual(got, want) {
			t.Errorf("got %#v, want %#v", got, want)
		}
		return errors.Join(err, steps.Sleep(ctx, "replay", time.Second))
	})
	expect(t, r, worker.Completed, "value:done replay:done")
}

func TestFirstRunEqualsReplay(t *testing.T) {
	type record struct {
		N      int64
		Text   string
		Data   []byte
		hidden int
	}
	roundTrip[any](t, 1, 1.0)
	roundTrip[any](t, []byte("a"), "YQ==")
	roundTrip(t, []byte{}, nil)
	random := rand.New(rand.NewPCG(1, 2))
	for range 100 {
		data := make([]byte, 1+random.IntN(50))
		for i := range data {
			data[i] = byte(random.Uint32())
		}
		want := record{N: int64(random.Uint64()), Text: strings.ToValidUTF8(string(data), "é"), Data: data}
		value := want
		value.hidden = 1
		roundTrip(t, value, want)
		roundTrip(t, data, data)
	}
}

func TestSignals(t *testing.T) {
	var got []string
	handler := func(ctx context.Context) error {
		payload, err := steps.Wait[string](ctx, "s", time.Hour)
		if errors.Is(err, steps.ErrSuspended) {
			return err
		}
		got = append(got, fmt.Sprint(payload, errors.Is(err, steps.ErrSignalTimeout)))
		return steps.Sleep(ctx, "replay", 2*time.Hour)
	}
	for want, options := range map[string][]workertest.Option{
		"earlyfalse": {workertest.Signal("s", "early"), workertest.Signal("s", "twice")},
		"laterfalse": {workertest.SignalAfter(time.Minute, "s", "later")},
		"false":      {workertest.Signal("s", nil)},
		"true":       {workertest.SignalAfter(61*time.Minute, "s", "too late")},
	} {
		got = nil
		if r := run(t, handler, options...); r.Kind != worker.Completed || len(got) != 2 || got[0] != want || got[1] != want {
			t.Errorf("%v with %q, want %q twice", r.Kind, got, want)
		}
	}
	wait := func(timeout time.Duration) func(context.Context) error {
		return func(ctx context.Context) error {
			_, err := steps.Wait[string](ctx, "s", timeout)
			return err
		}
	}
	expect(t, run(t, wait(time.Hour)), worker.FailedForGood, "s:timed_out")
	expect(t, run(t, wait(-time.Hour)), worker.FailedForGood, "s:timed_out")
	expect(t, run(t, wait(0)), worker.Suspended, "s:pending")
}

func TestSuspensionCannotBeSwallowed(t *testing.T) {
	for name, end := range map[string]func() error{
		"nil": func() error { return nil }, "error": func() error { return worker.Permanent(io.EOF) }, "panic": func() error { panic("x") },
	} {
		t.Run(name, func(t *testing.T) {
			var c calls
			r := run(t, func(ctx context.Context) error {
				_, _ = steps.Wait[int](ctx, "approval", 0)
				if err := c.do(ctx, "pay", nil); !errors.Is(err, steps.ErrSuspended) {
					t.Errorf("a step after the suspension returned %v", err)
				}
				return end()
			})
			expect(t, r, worker.Suspended, "approval:pending")
			c.expect(t, "")
		})
	}
}

func TestHandledErrorIsRecorded(t *testing.T) {
	var c calls
	var errs []error
	r := run(t, func(ctx context.Context) error {
		errs = append(errs, c.do(ctx, "charge", io.EOF))
		_ = steps.Sleep(ctx, "nap", time.Second)
		_ = c.do(ctx, "last", io.EOF)
		return nil
	})
	expect(t, r, worker.Completed, "charge:failed nap:done last:failed")
	c.expect(t, "charge:1 last:1")
	if got, want := fmt.Sprint(errs), `[step "charge" failed: EOF step "charge" failed: EOF]`; got != want {
		t.Errorf("got the errors %s, want %s", got, want)
	}
}

func TestShutdown(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	r := run(t, func(ctx context.Context) error {
		cursor, _ := steps.Checkpoint(ctx, "cursor", 0)
		cancel(worker.ErrShutdown)
		_ = cursor.Save(ctx, 7)
		return nil
	}, workertest.Context(ctx))
	expect(t, r, worker.Released, "cursor:done")
}

// TestIgnoredShutdownSkipsNoWork continues after every error, as a loop that only logs its failures does.
func TestIgnoredShutdownSkipsNoWork(t *testing.T) {
	for journal, interrupted := range map[string]bool{"": true, "0:done": false} {
		ctx, cancel := context.WithCancelCause(t.Context())
		r := run(t, func(ctx context.Context) error {
			cursor, _ := steps.Checkpoint(ctx, "cursor", 0)
			for i := range 3 {
				err := steps.Exec(ctx, fmt.Sprint(i), func(ctx context.Context) error {
					if cancel(worker.ErrShutdown); interrupted {
						return ctx.Err()
					}
					return nil
				})
				if err != nil {
					_ = cursor.Save(ctx, i+1)
				}
			}
			return nil
		}, workertest.Context(ctx))
		expect(t, r, worker.Released, journal)
	}
}

func TestCallersOwnCancellationCanBeHandled(t *testing.T) {
	r := run(t, func(ctx context.Context) error {
		own, cancel := context.WithCancel(ctx)
		cancel()
		_ = steps.Sleep(own, "skipped", 0)
		return steps.Sleep(ctx, "nap", 0)
	})
	expect(t, r, worker.Completed, "nap:done")
}

func TestMisuseFailsPermanently(t *testing.T) {
	nothing := func(context.Context) error { return nil }
	for message, misuse := range map[string]func(context.Context){
		"include the loop variable": func(ctx context.Context) { _, _ = steps.Exec(ctx, "a", nothing), steps.Exec(ctx, "a", nothing) },
		"cannot be nested": func(ctx context.Context) {
			_ = steps.Exec(ctx, "a", func(ctx context.Context) error { return steps.Sleep(ctx, "b", 0) })
		},
		"without control characters": func(ctx context.Context) { _ = steps.Exec(ctx, "a\n", nothing) },
		"exceeds the limit of 1 MiB": func(ctx context.Context) {
			_, _ = steps.Run(ctx, "a", func(context.Context) ([]byte, error) { return make([]byte, steps.MaxValueBytes+1), nil })
		},
		"can't be encoded":         func(ctx context.Context) { _, _ = steps.Checkpoint(ctx, "a", func() {}) },
		"does not decode into int": func(ctx context.Context) { _, _ = steps.Wait[int](ctx, "text", 0) },
	} {
		r := run(t, func(ctx context.Context) error { misuse(ctx); return nil }, workertest.Signal("text", "x"))
		if r.Kind != worker.FailedForGood || !strings.Contains(r.Err.Error(), message) {
			t.Errorf("%v (%v), want %q", r.Kind, r.Err, message)
		}
	}
	if err := steps.Exec(t.Context(), "a", nothing); err == nil || !strings.Contains(err.Error(), "handler's context") {
		t.Errorf("outside a handler: %v", err)
	}
}

func TestLoopForgets(t *testing.T) {
	var c calls
	r := run(t, func(ctx context.Context) error {
		cursor, err := steps.Checkpoint(ctx, "loop", 0)
		for err == nil && cursor.Value() < 50 {
			err = errors.Join(c.do(ctx, "loop-poll", nil), steps.Sleep(ctx, "loop-nap", time.Hour),
				cursor.Save(ctx, cursor.Value()+1, steps.Forget("loop")))
		}
		return err
	}, workertest.Signal("loop-unread", nil))
	expect(t, r, worker.Completed, "loop-unread:done loop:done")
	if c.expect(t, "loop-poll:50"); r.Elapsed != 50*time.Hour {
		t.Errorf("slept for %v", r.Elapsed)
	}
}

type square struct{ N int }

func (square) Kind() string { return "square" }

func squareHandler(ctx context.Context, t *worker.Task[square]) error {
	if t.Args.N < 0 {
		return worker.Permanent(errors.New("negative"))
	}
	return errors.Join(steps.Sleep(ctx, "think", time.Duration(t.Args.N)*time.Minute), t.SetResult(t.Args.N*t.Args.N))
}

func TestChildren(t *testing.T) {
	r := run(t, func(ctx context.Context) error {
		futures, _ := steps.SpawnAll[int](ctx, []steps.Child{
			{Name: "a", Args: square{3}}, {Name: "b", Args: square{-1}}, {Name: "c", Args: square{2}},
		})
		_, err := steps.All(ctx, futures...)
		if failed, ok := errors.AsType[*steps.ChildFailedError](err); ok {
			results, _ := steps.All(ctx, futures[0], futures[2])
			if failed.ID != futures[1].ID() || failed.Message != "negative" || fmt.Sprint(results) != "[9 4]" {
				t.Errorf("%v and %v", failed, results)
			}
		}
		return err
	}, workertest.Child(squareHandler))
	expect(t, r, worker.FailedForGood, "a:done b:failed c:done")
}

func TestFirst(t *testing.T) {
	for journal, options := range map[string][]steps.FirstOption{
		"stop:cancelled limit:cancelled child:done race:done replay:done": nil,
		"stop:cancelled limit:done child:done race:done replay:done":      {steps.Keep()},
	} {
		r := run(t, func(ctx context.Context) error {
			stop, _ := steps.Signal[string](ctx, "stop", 0)
			limit, _ := steps.Timer(ctx, "limit", time.Hour)
			child, _ := steps.Spawn[int](ctx, "child", square{5})
			winner, err := steps.First(ctx, "race", []steps.Handle{stop, limit, child}, options...)
			if err == nil && winner != child {
				t.Errorf("%s won", winner.Name())
			}
			return steps.Sleep(ctx, "replay", 2*time.Hour)
		}, workertest.Child(squareHandler))
		expect(t, r, worker.Completed, journal)
	}
}

func TestParallelBranchesWaitIndependently(t *testing.T) {
	journal := &workertest.Journal{}
	r := run(t, func(ctx context.Context) error {
		return steps.Parallel(ctx, func(ctx context.Context) error {
			_, err := steps.Wait[int](ctx, "reply", 0)
			return err
		}, func(ctx context.Context) error {
			_ = steps.Sleep(ctx, "nap", time.Hour)
			return steps.Exec(ctx, "ask", func(context.Context) error {
				_, err := journal.Signal("reply", 1)
				return err
			})
		})
	}, workertest.UseJournal(journal))
	if r.Kind != worker.Completed || r.Elapsed != time.Hour {
		t.Errorf("%v (%v) after %v", r.Kind, r.Err, r.Elapsed)
	}
	var c calls
	r = run(t, func(ctx context.Context) error {
		return steps.Parallel(ctx, func(ctx context.Context) error { return steps.Sleep(ctx, "nap", time.Hour) },
			func(ctx context.Context) error { return c.do(ctx, "a", io.EOF) })
	})
	if _, failed := errors.AsType[*steps.StepFailedError](r.Err); r.Kind != worker.FailedForGood || !failed {
		t.Errorf("%v (%v), want the failure instead of a suspension", r.Kind, r.Err)
	}
	r = run(t, func(ctx context.Context) error {
		return steps.Parallel(ctx, func(context.Context) error { panic("x") })
	})
	expect(t, r, worker.Failed, "")
}

// TestRunningStepFinishesBeforeSuspension cancels the context as errgroup does, and returns without waiting for the step.
func TestRunningStepFinishesBeforeSuspension(t *testing.T) {
	r := run(t, func(ctx context.Context) error {
		ctx, cancel := context.WithCancelCause(ctx)
		started := make(chan struct{})
		go steps.Exec(ctx, "slow", func(own context.Context) error {
			close(started)
			<-ctx.Done()
			select {
			case <-own.Done():
			case <-time.After(20 * time.Millisecond):
			}
			return own.Err()
		})
		<-started
		err := steps.Sleep(ctx, "nap", time.Hour)
		cancel(err)
		return err
	}, workertest.StopAtSuspension())
	expect(t, r, worker.Suspended, "nap:pending slow:done")
}
