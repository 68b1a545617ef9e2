package worker_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/internal/journal"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

// runCombining starts a worker whose tasks of the kind "item" call a combined function.
func runCombining(t *testing.T, config worker.Config, submit func(context.Context, uint64) error) (*running, *fakeStream) {
	f := startFake(t)
	w := run(t, f, config, func(w *worker.Worker) {
		w.HandleFunc("item", func(ctx context.Context, t *worker.RawTask) error { return submit(ctx, t.Token) })
	})
	s := f.accept(t)
	s.welcome(session, time.Minute, false)
	return w, s
}

func TestCombinedCallersHoldSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sizes := make(chan int, 4)
		submit := worker.CombineExec(worker.CombineConfig[uint64]{Size: 4, Wait: time.Second}, func(_ context.Context, items []uint64) error {
			sizes <- len(items)
			return nil
		})
		log := process.NewLog()
		_, s := runCombining(t, worker.Config{Concurrency: 2, Logger: slog.New(slog.NewTextHandler(log, nil))}, submit)
		for _, tokens := range [][]uint64{{1, 2}, {3, 4}} {
			s.give("item", tokens...)
			if size := receive(t, sizes); size != 2 {
				t.Errorf("a call has %d items, want 2", size)
			}
			s.outcome(tokens[0])
			s.outcome(tokens[1])
			s.ack(tokens...)
		}
		if warnings := strings.Count(log.String(), "concurrency=2 size=4"); warnings != 1 {
			t.Errorf("got %d warnings, want 1:\n%s", warnings, log)
		}
	})
}

func TestCombinedCallLogsItsTextOnlyWithoutKeys(t *testing.T) {
	keys, err := keyring.Parse(keyring.Format([]*keyring.Key{keyring.NewKey(time.Now())}))
	if err != nil {
		t.Fatal(err)
	}
	for hasKeys, codec := range map[bool]client.Codec{false: nil, true: keys} {
		submit := worker.CombineExec(worker.CombineConfig[int]{Size: 2, Wait: time.Hour}, func(context.Context, []int) error {
			return errors.New("planted")
		})
		log := process.NewLog()
		host := &journal.Host{Concurrency: 2, Logger: slog.New(slog.NewTextHandler(log, nil))}
		var members sync.WaitGroup
		for item := range 2 {
			attempt := journal.Attempt{Host: host, Codec: codec, Task: &rowlockv1.LeasedTask{Attempt: 1}}
			members.Go(func() { _ = submit(new(journal.Journal).Start(t.Context(), attempt), item) })
		}
		members.Wait()
		if text := log.String(); !strings.Contains(text, "a combined call failed") || strings.Contains(text, "planted") == hasKeys {
			t.Errorf("with keys: %v, the log is\n%s", hasKeys, text)
		}
	}
}

func TestHungCombinedCallIsOneStuckHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		submit := worker.CombineExec(worker.CombineConfig[uint64]{Size: 2, Calls: 1}, func(_ context.Context, items []uint64) error {
			if items[0] <= 2 {
				<-release
			}
			return nil
		})
		w, s := runCombining(t, worker.Config{Concurrency: 2}, submit)
		s.send(&rowlockv1.WorkResponse{Tasks: []*rowlockv1.LeasedTask{
			{Id: "a", Token: 1, Kind: "item", TimeoutSeconds: 1},
			{Id: "b", Token: 2, Kind: "item", TimeoutSeconds: 2},
		}})
		time.Sleep(10 * time.Second)
		if stuck := w.Stats().Stuck; stuck != 1 || w.Healthy() == nil {
			t.Errorf("%d handlers are stuck, want 1 and an unhealthy worker", stuck)
		}

		s.give("item", 3)
		if o := s.outcome(3); o.GetFailed() != nil {
			t.Errorf("a later task ended with %v", o)
		}
		close(release)
		eventually.True(t, "the worker is healthy", func() bool { return w.Healthy() == nil })
		s.ack(1, 3)
	})
}

func TestCombinedCallFailsEveryMemberHoweverItEnds(t *testing.T) {
	for want, fn := range map[string]func() error{
		"worker.PanicError":                  func() error { panic("boom") },
		"runtime.Goexit":                     func() error { runtime.Goexit(); return nil },
		"failed: worker.PanicError":          func() error { return (*worker.PanicError)(nil) },
		"2 items failed: errors.errorString": func() error { return worker.RetryAfter(worker.Permanent(io.EOF), time.Second) },
		"2 items failed: errors.joinError":   func() error { return errors.Join(worker.Permanent(errors.New("gone"))) },
	} {
		t.Run(want, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				submit := worker.CombineExec(worker.CombineConfig[uint64]{Size: 2, Wait: time.Hour}, func(context.Context, []uint64) error { return fn() })
				_, s := runCombining(t, worker.Config{Concurrency: 2}, submit)
				s.give("item", 1, 2)
				for _, token := range []uint64{1, 2} {
					if failure := s.outcome(token).GetFailed(); !strings.HasSuffix(failure.GetMessage(), want) || failure.GetPermanent() {
						t.Errorf("got the failure %v", failure)
					}
				}
				s.ack(1, 2)
			})
		})
	}
}

func TestMiddlewareWrapsMembersAndNotTheCombinedCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type transaction struct{}
		submit := worker.CombineExec(worker.CombineConfig[uint64]{Size: 2, Wait: time.Hour}, func(ctx context.Context, _ []uint64) error {
			if ctx.Value(transaction{}) != nil || steps.IdempotencyKey(ctx, "x") != "" {
				t.Error("the call has the context of a member")
			}
			return nil
		})
		var wrapped atomic.Int32
		f := startFake(t)
		run(t, f, worker.Config{}, func(w *worker.Worker) {
			w.HandleFunc("item", func(ctx context.Context, t *worker.RawTask) error { return submit(ctx, t.Token) })
			w.Use(func(next worker.HandlerFunc) worker.HandlerFunc {
				return func(ctx context.Context, t *worker.RawTask) error {
					wrapped.Add(1)
					return next(context.WithValue(ctx, transaction{}, true), t)
				}
			})
		})
		s := f.accept(t)
		s.welcome(session, time.Minute, false)
		s.give("item", 1, 2)
		s.outcome(1)
		s.outcome(2)
		s.ack(1, 2)
		if n := wrapped.Load(); n != 2 {
			t.Errorf("the middleware ran %d times, want 2", n)
		}
	})
}

func TestAStepsTimeoutDecidesWhenItsLastRetryIsLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		handler := func(ctx context.Context, _ *worker.RawTask) error {
			time.Sleep(time.Second)
			return steps.Exec(ctx, "call", func(ctx context.Context) error {
				if try := journal.TryOf(ctx); try.Timeout != time.Minute || time.Until(try.Deadline) != time.Minute {
					t.Errorf("got %+v, want the step's timeout from now", try)
				}
				return nil
			}, steps.Timeout(time.Minute))
		}
		longer := workertest.Task(func(task *worker.RawTask) { task.Timeout = time.Hour })
		if result := workertest.RunRaw(t, handler, "item", nil, longer); result.Kind != worker.Completed {
			t.Errorf("got %+v", result)
		}
	})
}

func TestCombineCallsAtOnceWithoutAWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		send := worker.CombineExec(worker.CombineConfig[string]{Size: 100}, func(context.Context, []string) error {
			return worker.Permanent(io.EOF)
		})
		start := time.Now()
		if err := send(t.Context(), "ada"); !errors.Is(err, io.EOF) {
			t.Errorf("outside a task, got %v", err)
		}
		handler := func(ctx context.Context, t *worker.Task[SendEmail]) error { return send(ctx, t.Args.To) }
		if result := workertest.Run(t, handler, SendEmail{To: "ada"}); result.Kind != worker.FailedForGood {
			t.Errorf("in workertest, got %+v", result)
		}
		if waited := time.Since(start); waited != 0 {
			t.Errorf("the calls waited for %v", waited)
		}
	})
}

func TestCombineRefusesInvalidConfig(t *testing.T) {
	for _, config := range []worker.CombineConfig[int]{{}, {Size: 1, Wait: -1}, {Size: 1, Calls: -1}} {
		func() {
			defer func() {
				if text, _ := recover().(string); !strings.Contains(text, "Combine requires") {
					t.Errorf("%+v: got the panic %q", config, text)
				}
			}()
			worker.CombineExec(config, func(context.Context, []int) error { return nil })
		}()
	}
}
