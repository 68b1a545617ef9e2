package worker_test

import (
	"bytes"
	"context"
	"errors"
	"log"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
)

// logBuffer collects log output for a test to read.
type logBuffer struct {
	mu   sync.Mutex // guards text
	text bytes.Buffer
}

func (j *logBuffer) Write(p []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.text.Write(p)
}

// line returns the first line that contains all parts, or "".
func (j *logBuffer) line(parts ...string) string {
	j.mu.Lock()
	defer j.mu.Unlock()
lines:
	for line := range strings.Lines(j.text.String()) {
		for _, p := range parts {
			if !strings.Contains(line, p) {
				continue lines
			}
		}
		return line
	}
	return ""
}

// TestFailuresAreLogged checks that each failure is logged with the attributes that identify it, and that a connection that never succeeded
// is not reported as lost.
func TestFailuresAreLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startFake(t)
		j := &logBuffer{}
		run(t, f, worker.Config{Name: "w1", Logger: slog.New(slog.NewTextHandler(j, nil))}, func(w *worker.Worker) {
			w.HandleFunc("broken", func(context.Context, *worker.RawTask) error { return errors.New("first\nsecond") })
			w.HandleFunc("hopeless", func(context.Context, *worker.RawTask) error { return worker.Permanent(errors.New("bad")) })
		})
		f.accept(t).end <- status.Error(codes.Unavailable, "not now")
		s := f.accept(t)
		if j.line("level=WARN", "no connection to the servers", "lost=false", "worker=w1", "not now") == "" || j.line("lost=true") != "" {
			t.Errorf("before the first connection: %s", &j.text)
		}
		s.welcome(session, time.Minute, false)
		s.give("broken", 1)
		s.give("hopeless", 2)
		s.outcome(1)
		s.outcome(2)
		s.send(&rowlockv1.WorkResponse{
			Tasks: []*rowlockv1.LeasedTask{
				{Id: "last", Token: 3, Kind: "broken", Attempt: 5, MaxAttempts: 5, AttemptsLeft: new(uint32(1))},
				{Id: "after-death", Token: 4, Kind: "broken", Attempt: 5, MaxAttempts: 5, WorkerDeaths: 1, AttemptsLeft: new(uint32(2))},
			},
			Refused: []*rowlockv1.Refusal{{
				Token: 1, Status: &rowlockv1.Status{Code: int32(codes.FailedPrecondition), Message: "too late"},
			}},
		})
		s.outcome(3)
		for _, parts := range [][]string{
			{`msg="a task failed"`, "worker=w1", "task=task-1", "kind=broken", "attempt=1", "error=first"},
			{`msg="a task failed"`, "for_good=true", "task=task-2", "kind=hopeless", "error=bad"},
			{`msg="a task failed"`, "for_good=true", "task=last", "attempt=5"},
			{`msg="a task failed"`, "for_good=false", "task=after-death"},
			{`msg="an outcome was refused"`, "task=task-1", "kind=broken", "too late"},
		} {
			eventually.True(t, "a line with "+strings.Join(parts, " "), func() bool { return j.line(parts...) != "" })
		}
		if line := j.line("second"); line != "" {
			t.Errorf("more than the first line of an error: %s", line)
		}
		s.end <- status.Error(codes.Unavailable, "broken")
		eventually.True(t, "the lost connection", func() bool { return j.line("lost=true") != "" })
	})
}

// TestDefaultLoggerIsUsed checks that a worker without a logger writes to slog.Default.
func TestDefaultLoggerIsUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := &logBuffer{}
		log.SetOutput(j)
		defer log.SetOutput(os.Stderr)
		f := startFake(t)
		run(t, f, worker.Config{Name: "w1"}, func(w *worker.Worker) {
			w.HandleFunc("broken", func(_ context.Context, task *worker.RawTask) error {
				task.Logger().Info("trying", "to", "ada")
				return errors.New("no such host")
			})
		})
		s := f.accept(t)
		s.welcome(session, time.Minute, false)
		s.give("broken", 1)
		s.outcome(1)
		for _, parts := range [][]string{
			{"INFO trying", "worker=w1", "task=task-1", "to=ada"},
			{`WARN a task failed`, "worker=w1", "task=task-1", `error="no such host"`},
		} {
			eventually.True(t, "a line with "+strings.Join(parts, " "), func() bool { return j.line(parts...) != "" })
		}
	})
}
