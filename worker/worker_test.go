package worker_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/exec"
)

type count struct {
	N int `json:"n"`
}

func (count) Kind() string { return "count" }

const session = 7

// TestHandlerResultDeterminesOutcome checks the outcome that is sent for each way in which a handler can end.
func TestHandlerResultDeterminesOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startFake(t)
		handlers := map[string]worker.HandlerFunc{
			"nil":    func(context.Context, *worker.RawTask) error { return nil },
			"result": func(_ context.Context, t *worker.RawTask) error { return t.SetResult(map[string]int{"n": 1}) },
			"bytes":  func(_ context.Context, t *worker.RawTask) error { return t.SetResult([]byte("raw")) },
			"error":  func(context.Context, *worker.RawTask) error { return errors.New("broken \xff") },
			"long":   func(context.Context, *worker.RawTask) error { return errors.New(strings.Repeat("é", 5000)) },
			"good":   func(context.Context, *worker.RawTask) error { return worker.Permanent(errors.New("for good")) },
			"later":  func(context.Context, *worker.RawTask) error { return worker.RetryAfter(errors.New("x"), time.Minute) },
			"snooze": func(context.Context, *worker.RawTask) error {
				return fmt.Errorf("wrapped: %w", worker.Snooze(90*time.Second))
			},
			"panic":  func(context.Context, *worker.RawTask) error { panic("oh dear") },
			"goexit": func(context.Context, *worker.RawTask) error { runtime.Goexit(); return nil },
			"toolong": func(_ context.Context, t *worker.RawTask) error {
				return t.SetResult(make([]byte, worker.ResultLimit+1))
			},
		}
		failed := func(o *rowlockv1.Outcome) *rowlockv1.Failure { return o.GetFailed() }
		checks := map[string]func(o *rowlockv1.Outcome) bool{
			"nil":    func(o *rowlockv1.Outcome) bool { _, ok := o.GetResult().(*rowlockv1.Outcome_Completed); return ok },
			"result": func(o *rowlockv1.Outcome) bool { return string(o.GetCompleted()) == `{"n":1}` },
			"bytes":  func(o *rowlockv1.Outcome) bool { return string(o.GetCompleted()) == "raw" },
			"error": func(o *rowlockv1.Outcome) bool {
				return failed(o).GetMessage() == "broken \uFFFD" && !failed(o).GetPermanent()
			},
			"long": func(o *rowlockv1.Outcome) bool { return failed(o).GetMessage() == strings.Repeat("é", 2048) },
			"good": func(o *rowlockv1.Outcome) bool {
				return failed(o).GetMessage() == "for good" && failed(o).GetPermanent()
			},
			"later":  func(o *rowlockv1.Outcome) bool { return failed(o).GetRetryAfterSeconds() == 60 },
			"snooze": func(o *rowlockv1.Outcome) bool { return o.GetSnoozedSeconds() == 90 },
			"panic": func(o *rowlockv1.Outcome) bool {
				m := failed(o).GetMessage()
				return strings.HasPrefix(m, "panic: oh dear") && strings.Contains(m, "worker_test.go") && len(m) <= 4096
			},
			"goexit":  func(o *rowlockv1.Outcome) bool { return strings.Contains(failed(o).GetMessage(), "Goexit") },
			"toolong": func(o *rowlockv1.Outcome) bool { return strings.Contains(failed(o).GetMessage(), "too large") },
		}
		run(t, f, worker.Config{Concurrency: 2}, func(w *worker.Worker) {
			for kind, h := range handlers {
				w.HandleFunc(kind, h)
			}
			worker.Handle(w, func(_ context.Context, t *worker.Task[count]) error { return t.SetResult(t.Args.N + 1) })
		})
		s := f.accept(t)
		if got := len(s.hello.GetWorker().GetKinds()); got != len(handlers)+1 {
			t.Errorf("%d kinds, want %d", got, len(handlers)+1)
		}
		s.welcome(session, time.Minute, false)
		token := uint64(0)
		for kind, check := range checks {
			token++
			s.give(kind, token)
			if o := s.outcome(token); !check(o) {
				t.Errorf("%s: %v", kind, o)
			}
			s.ack(token)
		}
		s.give("count", 100)
		if o := s.outcome(100); string(o.GetCompleted()) != "2" {
			t.Errorf("typed: %v", o)
		}
	})
}

// TestTypedDecodesArguments checks that a payload that cannot be decoded is a permanent failure, and that an empty payload leaves the
// arguments zero.
func TestTypedDecodesArguments(t *testing.T) {
	handler := worker.Typed(func(_ context.Context, t *worker.Task[count]) error { return t.SetResult(t.Args.N) })
	bad := &worker.RawTask{Kind: "count", Payload: []byte(`{"n":"x"}`)}
	if o := worker.Try(t.Context(), handler, bad, nil); o.Kind != worker.FailedForGood {
		t.Errorf("bad payload: %v", o)
	}
	empty := &worker.RawTask{Kind: "count"}
	if o := worker.Try(t.Context(), handler, empty, nil); o.Kind != worker.Completed || string(o.Result) != "0" {
		t.Errorf("no payload: %v", o)
	}
}

// TestStartedAndProgress checks that the worker reports starts and progress.
func TestStartedAndProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startFake(t)
		release := make(chan struct{})
		run(t, f, worker.Config{}, func(w *worker.Worker) {
			w.HandleFunc("slow", func(_ context.Context, t *worker.RawTask) error {
				t.Progress(40, "getting there")
				<-release
				return nil
			})
		})
		s := f.accept(t)
		s.welcome(session, time.Minute, false)
		s.give("slow", 1)
		s.await("started", func(seen *seen) bool { return seen.started[1] })
		s.await("progress", func(seen *seen) bool {
			p := seen.progress[1]
			return p.GetPercent() == 40 && p.GetMessage() == "getting there" && p.GetTaskId() == "task-1"
		})
		close(release)
		s.outcome(1)
	})
}

// TestOutcomeResent checks that the worker resumes its session and resends an outcome if the stream breaks before the acknowledgement.
func TestOutcomeResent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startFake(t)
		var runs atomic.Int32
		w := run(t, f, worker.Config{}, func(w *worker.Worker) {
			w.HandleFunc("quick", func(context.Context, *worker.RawTask) error { runs.Add(1); return nil })
		})
		s := f.accept(t)
		s.welcome(session, time.Minute, false)
		s.give("quick", 1)
		s.outcome(1)
		s.end <- status.Error(codes.Unavailable, "broken")

		s = f.accept(t)
		held := s.hello.GetHeld()
		if s.hello.GetSessionId() != session || len(held) != 1 || held[0].GetToken() != 1 || held[0].GetTaskId() != "task-1" {
			t.Errorf("the worker resumed with %v", s.hello)
		}
		s.welcome(session, time.Minute, false)
		s.outcome(1)
		s.ack(1)
		eventually.True(t, "the outcome is acknowledged", func() bool { return w.Stats().Unacknowledged == 0 })
		if n := runs.Load(); n != 1 {
			t.Errorf("the task ran %d times", n)
		}
	})
}

// TestFreshSessionLosesLeases checks that running handlers are cancelled and their outcomes dropped when the session is gone. Earlier
// outcomes are still resent, because they may have been recorded with only the response lost.
func TestFreshSessionLosesLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startFake(t)
		cause, release := make(chan error, 1), make(chan struct{})
		none := 0
		w := run(t, f, worker.Config{Prefetch: &none}, func(w *worker.Worker) {
			w.HandleFunc("quick", func(context.Context, *worker.RawTask) error { return nil })
			w.HandleFunc("slow", func(ctx context.Context, _ *worker.RawTask) error {
				<-ctx.Done()
				cause <- context.Cause(ctx)
				<-release
				return nil
			})
		})
		s := f.accept(t)
		s.welcome(session, time.Minute, false)
		s.give("quick", 1)
		s.give("slow", 2)
		s.outcome(1)
		w.awaitBegun(s, 2)
		s.end <- status.Error(codes.Unavailable, "broken")

		s = f.accept(t)
		s.welcome(session+1, time.Minute, true)
		if err := receive(t, cause); !errors.Is(err, worker.ErrLeaseLost) {
			t.Errorf("cancelled with %v, want ErrLeaseLost", err)
		}
		s.await("one handler fewer", func(seen *seen) bool { return seen.capacity == 15 })
		close(release)
		s.await("all handlers", func(seen *seen) bool { return seen.capacity == 16 })
		s.outcome(1)
		s.send(&rowlockv1.WorkResponse{Refused: []*rowlockv1.Refusal{{
			Token: 1, Status: &rowlockv1.Status{Code: int32(codes.FailedPrecondition), Reason: "stale_token"},
		}}})
		eventually.True(t, "both outcomes are counted as refused", func() bool { return w.Stats().Refused == 2 })
		s.await("nothing was sent for the lost lease", func(seen *seen) bool { return seen.outcomes[2] == nil })
		if stats := w.Stats(); stats.Lost != 1 || stats.Connects != 2 {
			t.Errorf("stats: %+v", stats)
		}
	})
}

// expireLease runs a task, and stops the servers from responding until the worker cancels its handler. The handler then blocks until release
// is closed. expireLease returns the worker and its new stream, which has not yet received a welcome message.
func expireLease(t *testing.T, release <-chan struct{}) (*running, *fakeStream) {
	t.Helper()
	f := startFake(t)
	cause := make(chan error, 1)
	w := run(t, f, worker.Config{}, func(w *worker.Worker) {
		w.HandleFunc("slow", func(ctx context.Context, _ *worker.RawTask) error {
			<-ctx.Done()
			cause <- context.Cause(ctx)
			<-release
			return nil
		})
	})
	s := f.accept(t)
	s.welcome(session, time.Minute, false)
	s.give("slow", 1)
	w.awaitBegun(s, 1)
	s.end <- status.Error(codes.Unavailable, "broken")

	s = f.accept(t)
	s.silence()
	s.welcome(session, 200*time.Millisecond, false)
	s = f.accept(t) // the worker abandoned the stream and reconnected
	if err := receive(t, cause); !errors.Is(err, worker.ErrLeaseLost) {
		t.Errorf("cancelled with %v, want ErrLeaseLost", err)
	}
	return w, s
}

// TestSilentServerExpiresLeases checks that the worker cancels its handlers if the servers are silent for the session TTL. It still sends
// their outcomes, which the servers accept or refuse.
func TestSilentServerExpiresLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		w, s := expireLease(t, release)
		s.welcome(session, time.Minute, false)
		close(release)
		s.outcome(1)
		s.send(&rowlockv1.WorkResponse{Refused: []*rowlockv1.Refusal{{
			Token: 1, Status: &rowlockv1.Status{Code: int32(codes.FailedPrecondition), Reason: "stale_token"},
		}}})
		eventually.True(t, "the outcome is refused", func() bool { return w.Stats().Refused == 1 && w.Stats().Lost == 1 })
	})
}

// TestLostLeaseIsCountedOnce checks that a new session does not count again a lease that the worker has given up.
func TestLostLeaseIsCountedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		defer close(release)
		w, s := expireLease(t, release)
		s.welcome(session+1, time.Minute, true)
		s.await("one handler fewer", func(seen *seen) bool { return seen.capacity == 15 })
		if lost := w.Stats().Lost; lost != 1 {
			t.Errorf("got %d lost leases, want 1", lost)
		}
	})
}

// TestCrontabJobOutlivesItsSession checks that neither silent servers nor a new session stop an imported job.
func TestCrontabJobOutlivesItsSession(t *testing.T) {
	t.Parallel()
	f, dir := startFake(t), t.TempDir()
	job, err := exec.Handler(exec.Config{Crontab: true, Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	ended, started := make(chan error, 1), filepath.Join(dir, "started")
	w := run(t, f, worker.Config{}, func(w *worker.Worker) {
		w.HandleFunc("other", func(ctx context.Context, _ *worker.RawTask) error { <-ctx.Done(); return nil })
		w.HandleFunc("job", func(ctx context.Context, task *worker.RawTask) error {
			task.Payload = []byte(`{"once": true, "command": ": >started; while [ -e started ]; do sleep 0.05; done"}`)
			ended <- errors.Join(job(ctx, task), ctx.Err())
			return nil
		})
	})
	s := f.accept(t)
	s.welcome(session, time.Minute, false)
	s.give("job", 1)
	s.give("other", 2)
	w.awaitBegun(s, 2)
	eventually.True(t, "the job starts", func() bool { _, err := os.Stat(started); return err == nil })
	s.end <- status.Error(codes.Unavailable, "broken")
	s = f.accept(t)
	s.silence()
	s.welcome(session, 200*time.Millisecond, false)
	s = f.accept(t)
	eventually.True(t, "the other handler is cancelled", func() bool { return w.Stats().Completed > 0 })
	s.welcome(session+1, time.Minute, true)
	s.outcome(2)
	s.send(&rowlockv1.WorkResponse{Refused: []*rowlockv1.Refusal{{Token: 2}}})
	os.Remove(started)
	if err := receive(t, ended); err != nil {
		t.Errorf("the job was stopped: %v", err)
	}
}

// TestRevocationCancelsHandler checks that each revocation reason becomes the matching cause.
func TestRevocationCancelsHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startFake(t)
		causes := make(chan error, 1)
		w := run(t, f, worker.Config{}, func(w *worker.Worker) {
			w.HandleFunc("slow", func(ctx context.Context, _ *worker.RawTask) error {
				<-ctx.Done()
				causes <- context.Cause(ctx)
				return ctx.Err()
			})
		})
		s := f.accept(t)
		s.welcome(session, time.Minute, false)
		for token, want := range []struct {
			reason string
			cause  error
		}{
			{"cancelled", worker.ErrCancelled}, {"timeout", worker.ErrTimeout}, {"reset", worker.ErrLeaseLost}, {"unknown", worker.ErrLeaseLost},
		} {
			token := uint64(token + 1)
			s.give("slow", token)
			w.awaitBegun(s, token)
			s.send(&rowlockv1.WorkResponse{Revoked: []*rowlockv1.Revocation{{Token: token, Reason: want.reason}}})
			if got := receive(t, causes); !errors.Is(got, want.cause) {
				t.Errorf("%s: cancelled with %v, want %v", want.reason, got, want.cause)
			}
		}
		s.await("no outcome for leases that are gone", func(seen *seen) bool { return len(seen.outcomes) == 0 })
	})
}

// TestWorkerEnforcesTimeout checks that the worker ends an attempt at its timeout without a message from the servers.
func TestWorkerEnforcesTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startFake(t)
		run(t, f, worker.Config{}, func(w *worker.Worker) {
			w.HandleFunc("slow", func(ctx context.Context, _ *worker.RawTask) error {
				<-ctx.Done()
				return ctx.Err()
			})
		})
		s := f.accept(t)
		s.welcome(session, time.Minute, false)
		s.send(&rowlockv1.WorkResponse{Tasks: []*rowlockv1.LeasedTask{{Id: "x", Token: 1, Kind: "slow", TimeoutSeconds: 0.01}}})
		if o := s.outcome(1); !strings.Contains(o.GetFailed().GetMessage(), "timed out after 10ms") {
			t.Errorf("got %v", o)
		}
	})
}

// TestTimeoutIsADeadline checks the contexts of a handler, whether the worker or the server notices the timeout first.
func TestTimeoutIsADeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, begun, errs := startFake(t), make(chan bool, 1), make(chan []error, 1)
		run(t, f, worker.Config{}, func(w *worker.Worker) {
			w.HandleFunc("slow", func(ctx context.Context, _ *worker.RawTask) error {
				derived, cancel := context.WithCancel(ctx)
				defer cancel()
				_, limited := derived.Deadline()
				begun <- limited
				<-derived.Done()
				errs <- []error{ctx.Err(), derived.Err(), context.Cause(derived)}
				return nil
			})
		})
		s := f.accept(t)
		s.welcome(session, time.Minute, false)
		for _, task := range []*rowlockv1.LeasedTask{
			{Id: "a", Token: 1, Kind: "slow", TimeoutSeconds: 0.01}, {Id: "b", Token: 2, Kind: "slow", TimeoutSeconds: 3600},
		} {
			s.send(&rowlockv1.WorkResponse{Tasks: []*rowlockv1.LeasedTask{task}})
			if !receive(t, begun) {
				t.Error("the context has no deadline")
			}
			s.send(&rowlockv1.WorkResponse{Revoked: []*rowlockv1.Revocation{{Token: 2, Reason: "timeout"}}})
			for i, err := range receive(t, errs) {
				if !errors.Is(err, context.DeadlineExceeded) || i == 2 && !errors.Is(err, worker.ErrTimeout) {
					t.Errorf("task %s, error %d: got %v, want DeadlineExceeded with the cause ErrTimeout", task.GetId(), i, err)
				}
			}
		}
	})
}

// TestRefusedOutcomeIsReplacedOrResent checks that an invalid outcome becomes a permanent failure, and that an outcome is resent after a
// transient error.
func TestRefusedOutcomeIsReplacedOrResent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startFake(t)
		run(t, f, worker.Config{}, func(w *worker.Worker) {
			w.HandleFunc("quick", func(_ context.Context, t *worker.RawTask) error { return t.SetResult("r") })
		})
		s := f.accept(t)
		s.welcome(session, time.Minute, false)
		s.give("quick", 1, 2)
		s.outcome(1)
		s.outcome(2)
		s.send(&rowlockv1.WorkResponse{Refused: []*rowlockv1.Refusal{
			{Token: 1, Status: &rowlockv1.Status{Code: int32(codes.InvalidArgument), Message: "the result is too large"}},
			{Token: 2, Status: &rowlockv1.Status{Code: int32(codes.ResourceExhausted)}},
		}})
		s.await("a failure for good", func(seen *seen) bool {
			f := seen.outcomes[1].GetFailed()
			return f.GetPermanent() && f.GetMessage() == "the result is too large"
		})
		s.await("sent again", func(seen *seen) bool {
			n := 0
			for _, token := range seen.order {
				if token == 2 {
					n++
				}
			}
			return n == 2
		})
	})
}

// TestHeartbeatsCarryLeaseDigest checks that heartbeats carry the digest of the held leases, and the full list when the servers request it.
func TestHeartbeatsCarryLeaseDigest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startFake(t)
		release := make(chan struct{})
		w := run(t, f, worker.Config{}, func(w *worker.Worker) {
			w.HandleFunc("slow", func(context.Context, *worker.RawTask) error { <-release; return nil })
		})
		s := f.accept(t)
		s.welcome(session, 18*time.Second, false) // a response may take a third of the TTL
		s.give("slow", 11, 12)
		w.awaitBegun(s, 11, 12)
		s.await("a heartbeat with their digest", func(seen *seen) bool {
			for _, b := range seen.beats {
				if b.GetDigest() == fmix64(11)^fmix64(12) && !b.GetHasList() {
					return true
				}
			}
			return false
		})
		s.send(&rowlockv1.WorkResponse{Beat: &rowlockv1.BeatAck{WantList: true}})
		s.await("the list", func(seen *seen) bool {
			for _, b := range seen.beats {
				h := b.GetHeld()
				if b.GetHasList() && len(h) == 2 && h[0].GetToken() == 11 && h[1].GetToken() == 12 && h[0].GetStarted() {
					return true
				}
			}
			return false
		})
		close(release)
		s.outcome(11)
		s.outcome(12)
		s.ack(11, 12)
		s.send(&rowlockv1.WorkResponse{Beat: &rowlockv1.BeatAck{WantList: true}})
		s.await("nothing is held", func(seen *seen) bool { return seen.beats[len(seen.beats)-1].GetDigest() == 0 })
	})
}

// fmix64 is an independent copy of the hash, so that a mistake in leaseDigest is detected.
func fmix64(k uint64) uint64 {
	k = (k ^ k>>33) * 0xff51afd7ed558ccd
	k = (k ^ k>>33) * 0xc4ceb9fe1a85ec53
	return k ^ k>>33
}

// TestRejectedWorkerStops checks that Run returns if a server rejects the worker as invalid, but not if the server is unavailable.
func TestRejectedWorkerStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startFake(t)
		w := run(t, f, worker.Config{}, func(w *worker.Worker) {
			w.HandleFunc("x", func(context.Context, *worker.RawTask) error { return nil })
		})
		f.accept(t).end <- status.Error(codes.Unavailable, "not now")
		f.accept(t).end <- status.Error(codes.InvalidArgument, "queue names are letters")
		if err := receive(t, w.result); err == nil || !strings.Contains(err.Error(), "queue names are letters") {
			t.Errorf("Run returned %v", err)
		}
	})
}

// TestWorkerFailsOverToNextAddress checks that the worker resumes its session on another server.
func TestWorkerFailsOverToNextAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := startFake(t)
		second := startFakeOn(t, first.network)
		run(t, first, worker.Config{}, func(w *worker.Worker) {
			w.HandleFunc("quick", func(context.Context, *worker.RawTask) error { return nil })
		}, second.addr)
		s := first.accept(t)
		s.welcome(session, time.Minute, false)
		s.give("quick", 1)
		s.outcome(1)
		first.stop()
		s = second.accept(t)
		if s.hello.GetSessionId() != session {
			t.Errorf("the worker resumed session %d, want its previous session", s.hello.GetSessionId())
		}
		s.welcome(session, time.Minute, false)
		s.outcome(1)
	})
}
