//go:build linux

package exec_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rowlock/rowlock/internal/base/largevalue"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/exec"
	"github.com/rowlock/rowlock/worker/workertest"
)

func handler(t *testing.T, config exec.Config) worker.HandlerFunc {
	t.Helper()
	h, err := exec.Handler(config)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// TestExitStatusDeterminesOutcome checks the outcome of each exit status, and the program's environment and working directory.
func TestExitStatusDeterminesOutcome(t *testing.T) {
	for _, row := range []struct {
		command string
		kind    worker.OutcomeKind
		result  string
		err     string
	}{
		{"cat", worker.Completed, `{"a":1}`, ""},
		{"true", worker.Completed, "", ""},
		{"echo out; echo err >&2; exit 3", worker.Failed, "", "exit status 3: err"},
		{"exit 100", worker.FailedForGood, "", "exit status 100"},
		{"echo bad input >&2; exit 100", worker.FailedForGood, "", "exit status 100: bad input"},
		{"exit 75", worker.Snoozed, "", ""},
		{"kill -9 $$", worker.Failed, "", "signal: killed"},
		{"no-such-program-at-all", worker.Failed, "", "exit status 127"},
		{`echo "$ROWLOCK_TASK_ID $ROWLOCK_QUEUE $ROWLOCK_KIND $ROWLOCK_ATTEMPT $ROWLOCK_LEASE_TOKEN $MORE"`, worker.Completed,
			"0000000000001 default job 2 1 yes\n", ""},
		{"pwd", worker.Completed, "/\n", ""},
		{`echo "$ROWLOCK_SCHEDULE $ROWLOCK_NOMINAL_TIME"`, worker.Completed, "nightly 2026-03-29T01:00:00Z\n", ""},
	} {
		h := handler(t, exec.Config{Command: row.command, Env: []string{"MORE=yes"}, Dir: "/", Snooze: time.Minute})
		r := workertest.RunRaw(t, h, "job", []byte(`{"a":1}`), workertest.Attempt(2), workertest.Task(func(t *worker.RawTask) {
			at := time.Date(2026, 3, 29, 3, 0, 0, 0, time.FixedZone("CEST", 2*3600))
			t.Related = worker.Related{Schedule: "nightly", NominalAt: at}
		}))
		if r.Kind != row.kind || string(r.Outcome.Result) != row.result {
			t.Errorf("%s: %v %q %v, want %v %q", row.command, r.Kind, r.Outcome.Result, r.Err, row.kind, row.result)
		}
		if row.err != "" && (r.Err == nil || !strings.Contains(r.Err.Error(), row.err)) {
			t.Errorf("%s: error %v, want %q", row.command, r.Err, row.err)
		}
		if row.kind == worker.Snoozed && r.Delay != time.Minute {
			t.Errorf("%s: snoozed for %v", row.command, r.Delay)
		}
	}
}

// TestBatchVariables checks that a program receives the ID of its batch, or of the batch whose callback it is.
func TestBatchVariables(t *testing.T) {
	h := handler(t, exec.Config{Command: `echo "$ROWLOCK_BATCH_ID $ROWLOCK_BATCH_CALLBACK"`})
	for want, of := range map[string]worker.Related{
		" \n": {}, "B \n": {BatchID: "B"}, "B on_death\n": {CallbackOf: "B", Callback: "on_death"},
	} {
		r := workertest.RunRaw(t, h, "job", nil, workertest.Task(func(t *worker.RawTask) { t.Related = of }))
		if string(r.Outcome.Result) != want {
			t.Errorf("%q, want %q", r.Outcome.Result, want)
		}
	}
}

// TestLongOutput checks that a result above the limit is dropped, that the end of standard error is kept, and that unread input is not a
// failure.
func TestLongOutput(t *testing.T) {
	h := handler(t, exec.Config{Command: "head -c 2000000 /dev/zero"})
	r := workertest.RunRaw(t, h, "job", bytes.Repeat([]byte("x"), 1<<20))
	if r.Kind != worker.Completed || !largevalue.IsDropped(r.Outcome.Result) {
		t.Errorf("%v with %d bytes, %v", r.Kind, len(r.Outcome.Result), r.Err)
	}
	h = handler(t, exec.Config{Command: "seq 1 100000 >&2; echo the end >&2; exit 1"})
	r = workertest.RunRaw(t, h, "job", nil)
	if text := r.Err.Error(); len(text) > 4<<10+100 || !strings.HasSuffix(text, "100000\nthe end") {
		t.Errorf("error of %d bytes: …%s", len(text), text[max(0, len(text)-20):])
	}
}

// TestCancellationKillsProcessGroup checks that the whole group receives SIGTERM and then SIGKILL, and that no process survives.
func TestCancellationKillsProcessGroup(t *testing.T) {
	for _, row := range []struct {
		name, command string
		kill          time.Duration
	}{
		{"obeys", "echo $$ > $PIDS; sleep 100 & echo $! >> $PIDS; wait", time.Hour},
		{"ignores TERM", "trap '' TERM; echo $$ > $PIDS; sleep 100 & echo $! >> $PIDS; while :; do wait; done", 50 * time.Millisecond},
		{"ignores TERM by default", "trap '' TERM; echo $$ > $PIDS; sleep 100 & echo $! >> $PIDS; while :; do wait; done", 0},
	} {
		t.Run(row.name, func(t *testing.T) {
			pids := filepath.Join(t.TempDir(), "pids")
			h := handler(t, exec.Config{Command: row.command, Env: []string{"PIDS=" + pids}, KillAfter: row.kill})
			ctx, cancel := context.WithCancelCause(t.Context())
			go func() {
				for len(readPIDs(pids)) < 2 {
					<-time.After(time.Millisecond)
				}
				cancel(worker.ErrShutdown)
			}()
			r := workertest.RunRaw(t, h, "job", nil, workertest.Context(ctx))
			if r.Kind != worker.Released {
				t.Errorf("got %v %v, want released", r.Kind, r.Err)
			}
			for _, pid := range readPIDs(pids) {
				awaitGone(t, pid)
			}
		})
	}
}

// TestBackgroundProcessesAreKilled checks that processes left in the group are killed when the program exits, and do not delay the task.
func TestBackgroundProcessesAreKilled(t *testing.T) {
	pids := filepath.Join(t.TempDir(), "pids")
	h := handler(t, exec.Config{Command: "sleep 100 & echo $! > $PIDS; echo $! >> $PIDS; echo done", Env: []string{"PIDS=" + pids}})
	r := workertest.RunRaw(t, h, "job", nil)
	if r.Kind != worker.Completed || string(r.Outcome.Result) != "done\n" {
		t.Errorf("got %v %q %v", r.Kind, r.Outcome.Result, r.Err)
	}
	for _, pid := range readPIDs(pids) {
		awaitGone(t, pid)
	}
}

func TestKilledProcessesAreReported(t *testing.T) {
	for command, want := range map[string]bool{"sleep 100 & echo $!": true, "sleep 0 & echo $!; wait": false, "echo 1 | cat": false} {
		var log bytes.Buffer
		r := workertest.RunRaw(t, handler(t, exec.Config{Command: command, Logger: slog.New(slog.NewTextHandler(&log, nil))}), "job", nil)
		pid := "(" + strings.TrimSpace(string(r.Outcome.Result)) + ")"
		reported, named := strings.Contains(log.String(), "killed background"), strings.Contains(log.String(), pid)
		if r.Kind != worker.Completed || reported != want || named != want {
			t.Errorf("%s: %v, logged %q", command, r.Kind, &log)
		}
	}
}

// readPIDs reads the process IDs that a program wrote. It returns nil if the file does not exist yet.
func readPIDs(path string) []int {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil
	}
	var pids []int
	for _, field := range strings.Fields(string(text)) {
		if pid, err := strconv.Atoi(field); err == nil {
			pids = append(pids, pid)
		}
	}
	return pids
}

// awaitGone waits until a process has exited. A zombie counts as exited.
func awaitGone(t *testing.T, pid int) {
	t.Helper()
	deadline := time.Now().Add(time.Minute)
	for time.Now().Before(deadline) {
		if errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) {
			return
		}
		if stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat"); err != nil || bytes.Contains(stat, []byte(") Z ")) {
			return
		}
		<-time.After(time.Millisecond)
	}
	t.Errorf("process %d is still there", pid)
}

// TestEmptyCommandIsRefused checks the validation of Config.Command.
func TestEmptyCommandIsRefused(t *testing.T) {
	if _, err := exec.Handler(exec.Config{Command: "  "}); err == nil {
		t.Error("an empty command was accepted")
	}
}
