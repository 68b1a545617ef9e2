package worker_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/metrics"
)

// unreadableError has methods that panic or call runtime.Goexit.
type unreadableError struct{ text, unwrap, is, as func() }

func call(f func()) {
	if f != nil {
		f()
	}
}

func (e *unreadableError) Error() string    { call(e.text); return "odd" }
func (e *unreadableError) Unwrap() error    { call(e.unwrap); return nil }
func (e *unreadableError) Is(error) bool    { call(e.is); return false }
func (e *unreadableError) As(any) bool      { call(e.as); return false }
func (e *unreadableError) String() string   { panic("String") }
func (e *unreadableError) Format() string   { panic("Format") }
func (e *unreadableError) GoString() string { panic("GoString") }

// ownError wraps itself.
type ownError struct{}

func (e *ownError) Error() string { return "own" }
func (e *ownError) Unwrap() error { return e }

// oddHandlers returns misbehaving handlers, keyed by a substring of the error that each attempt must end with.
func oddHandlers() map[string]func() error {
	boom := func() { panic("boom") }
	var none map[string]int
	return map[string]func() error{
		"nil *fs.PathError":  func() error { var e *fs.PathError; return e },
		"nil *worker_test":   func() error { var e *unreadableError; return e },
		"can't be read: boo": func() error { return &unreadableError{text: boom} },
		"type *worker_test":  func() error { return &unreadableError{unwrap: boom} },
		"that can't be read": func() error { return &unreadableError{as: boom} },
		"read: the errors":   func() error { return fmt.Errorf("wrapped: %w", &ownError{}) },
		"Goexit":             func() error { runtime.Goexit(); return nil },
		"the handler called": func() error { return &unreadableError{text: runtime.Goexit} },
		"nil map":            func() error { none["a"]++; return nil },
		"nil argument":       func() error { panic(nil) },
		"panic: a []interfa": func() error { loop := []any{nil}; loop[0] = loop; panic(loop) },
		"panic: a *map[stri": func() error { loop := map[string]any{}; loop["a"] = loop; panic(&loop) },
		"panic: odd":         func() error { panic(&unreadableError{}) },
		"much text":          func() error { return errors.New("much text" + strings.Repeat("\xffa", 1<<20)) },
		"panic: much panic":  func() error { panic("much panic" + strings.Repeat("x", 1<<20)) },
		"nil pointer":        func() error { var t *worker.RawTask; return t.SetResult("") },
		"the marshaller":     func() error { return new(worker.RawTask).SetResult(badJSON{}) },
	}
}

type badJSON struct{}

func (badJSON) MarshalJSON() ([]byte, error) { panic("the marshaller") }

// TestMisbehavingHandlersFailOnlyTheirAttempt checks that the worker keeps running, whatever a handler does.
func TestMisbehavingHandlersFailOnlyTheirAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startFake(t)
		handlers := oddHandlers()
		run(t, f, worker.Config{Concurrency: 2}, func(w *worker.Worker) {
			for kind, handler := range handlers {
				w.HandleFunc(kind, func(_ context.Context, t *worker.RawTask) error {
					*t = worker.RawTask{} // a handler may overwrite its task
					return handler()
				})
			}
			w.HandleFunc("good", func(context.Context, *worker.RawTask) error { return nil })
			w.Use(func(next worker.HandlerFunc) worker.HandlerFunc {
				return func(ctx context.Context, t *worker.RawTask) error { return next(ctx, t) }
			})
		})
		s := f.accept(t)
		s.welcome(1, time.Minute, true)
		token := uint64(0)
		for want := range handlers {
			token++
			s.give(want, token)
			failure := s.outcome(token).GetFailed()
			if failure == nil || !strings.Contains(failure.GetMessage(), want) || len(failure.GetMessage()) > 4<<10 {
				t.Errorf("got %.300q, want a failure with %q", failure.GetMessage(), want)
			}
			s.ack(token)
		}
		s.give("good", token+1)
		if o := s.outcome(token + 1); o.GetFailed() != nil {
			t.Errorf("the next task failed: %v", o)
		}
	})
}

// panicking is a log handler that calls back into the worker and then panics.
type panicking struct {
	slog.Handler
	ask func()
}

func (h panicking) Enabled(context.Context, slog.Level) bool { return true }

func (h panicking) Handle(context.Context, slog.Record) error {
	h.ask()
	panic("log")
}
func (h panicking) WithAttrs([]slog.Attr) slog.Handler { return h }

// TestMisbehavingCallbacksAreContained checks that interceptors and log handlers may panic or call the worker.
func TestMisbehavingCallbacksAreContained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startFake(t)
		calls := 0
		c, err := client.New(client.Config{Addrs: []string{f.addr}, Dial: f.network.Host().Dial, DialOptions: []grpc.DialOption{grpc.WithStreamInterceptor(
			func(ctx context.Context, d *grpc.StreamDesc, cc *grpc.ClientConn, method string, next grpc.Streamer, o ...grpc.CallOption) (grpc.ClientStream, error) {
				if calls++; calls < 3 {
					panic("interceptor")
				}
				return next(ctx, d, cc, method, o...)
			})}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		var w *worker.Worker
		log := slog.New(panicking{slog.DiscardHandler, func() { w.Stats() }})
		if w, err = worker.New(c, worker.Config{Logger: log, Clock: time.Now}); err != nil {
			t.Fatal(err)
		}
		w.HandleFunc(worker.AnyKind, func(context.Context, *worker.RawTask) error { return errors.New("failed") })
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- w.Run(ctx) }()
		s := f.accept(t)
		s.welcome(1, time.Minute, true)
		s.give("a", 1, 2)
		s.outcome(1)
		s.outcome(2)
		s.send(&rowlockv1.WorkResponse{Refused: []*rowlockv1.Refusal{{Token: 1, Status: &rowlockv1.Status{Code: 9}}}})
		s.ack(2)
		stop()
		s.await("the worker says goodbye", func(seen *seen) bool { return seen.goodbye })
		if err := receive(t, done); err != nil {
			t.Error(err)
		}
	})
}

// TestResultsAreCopied checks that a handler can reuse its buffer as soon as SetResult returns.
func TestResultsAreCopied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startFake(t)
		run(t, f, worker.Config{Concurrency: 1}, func(w *worker.Worker) {
			buf := make([]byte, 0, 100)
			w.HandleFunc(worker.AnyKind, func(_ context.Context, t *worker.RawTask) error {
				buf = append(buf[:0], t.ID...)
				return t.SetResult(buf)
			})
		})
		s := f.accept(t)
		s.welcome(1, time.Minute, true)
		s.give("a", 1, 2, 3, 4, 5, 6, 7, 8, 9)
		s.outcome(9)
		for token := uint64(1); token < 10; token++ {
			if got, want := string(s.outcome(token).GetCompleted()), fmt.Sprint("task-", token); got != want {
				t.Errorf("the result of %s is %q", want, got)
			}
		}
	})
}

// TestInvalidUTF8InConfigIsRefused checks that strings that cannot be sent are refused before the worker connects.
func TestInvalidUTF8InConfigIsRefused(t *testing.T) {
	const odd = "caf\xe9"
	c, err := client.New(client.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, config := range []worker.Config{
		{Name: odd}, {Pool: odd}, {Labels: map[string]string{odd: ""}}, {Labels: map[string]string{"site": odd}}, {Queues: map[string]int{odd: 1}},
	} {
		if _, err := worker.New(c, config); err == nil {
			t.Errorf("New accepted %+v, want an error", config)
		}
	}
	w, err := worker.New(c, worker.Config{})
	if err != nil {
		t.Fatal(err)
	}
	w.HandleFunc(odd, func(context.Context, *worker.RawTask) error { return nil })
	if err := w.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "UTF-8") {
		t.Errorf("Run: %v", err)
	}
}

func TestRecoverPassesPanicsToMiddleware(t *testing.T) {
	err := worker.Recover(func(context.Context, *worker.RawTask) error { panic("oh") })(t.Context(), &worker.RawTask{})
	if p, ok := errors.AsType[*worker.PanicError](err); !ok || p.Value != "oh" || !strings.Contains(string(p.Stack), t.Name()+".func1") {
		t.Errorf("got %v, want a PanicError with the handler's stack", err)
	}
}

func TestMetricsCountAPanicAsFailed(t *testing.T) {
	for i, inner := range [][]worker.Middleware{nil, {worker.Recover}} {
		c, registry, queue := newKeyFile(t, keyring.NewKey(time.Now())).connect(), prometheus.NewRegistry(), fmt.Sprint("counted-panic-", i)
		w, err := worker.New(c, worker.Config{Queues: map[string]int{queue: 1}})
		if err != nil {
			t.Fatal(err)
		}
		if err := metrics.Register(registry, w); err != nil {
			t.Fatal(err)
		}
		w.Use(inner...)
		w.HandleFunc(worker.AnyKind, func(context.Context, *worker.RawTask) error { panic("oh") })
		t.Cleanup(start(w))
		if _, err := c.Wait(t.Context(), post(t, c, queue, "", client.MaxAttempts(1))); err != nil {
			t.Fatal(err)
		}
		page := httptest.NewRecorder()
		promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(page, httptest.NewRequest("GET", "/", nil))
		if !strings.Contains(page.Body.String(), `rowlock_worker_attempt_seconds_count{outcome="failed"} 1`) {
			t.Errorf("got %s, want one failed attempt", page.Body)
		}
	}
}
