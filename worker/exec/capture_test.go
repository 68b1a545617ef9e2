//go:build linux

package exec_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/exec"
	"github.com/rowlock/rowlock/worker/workertest"
)

// taskOutput collects a task's output.
type taskOutput struct {
	mu   sync.Mutex
	text strings.Builder
}

func (o *taskOutput) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(p)
}

func (o *taskOutput) attach(t *worker.RawTask) { t.SetOutput(o) }

func TestStdoutOfFailedProgramIsKept(t *testing.T) {
	t.Parallel()
	const title = "rowlock: standard output:\n"
	for _, row := range []struct{ command, errorEnd, outputEnd string }{
		{"echo no database; exit 1", "exit status 1: no database", title + "no database\n"},
		{"echo no database; exit 100", "exit status 100: no database", title + "no database\n"},
		{"printf out; printf err >&2; exit 1", "exit status 1: err", "err\n" + title + "out\n"},
		{"echo last; kill -9 $$", "signal: killed: last", title + "last\n"},
		{`printf 'a\0b'; exit 1`, "exit status 1 (see the task's output)", "a\x00b\n"},
		{"seq 300000; exit 1", "\n300000", "\n300000\n"},
		{"seq 300000 >&2; exit 1", "\n300000", "\n300000\n"},
	} {
		var output taskOutput
		r := workertest.RunRaw(t, handler(t, exec.Config{Command: row.command}), "job", nil, workertest.Task(output.attach))
		if r.Err == nil || !strings.HasSuffix(r.Err.Error(), row.errorEnd) || len(r.Err.Error()) > 4<<10 {
			t.Errorf("%s: got the error %v, want at most 4 KiB that end in %q", row.command, r.Err, row.errorEnd)
		}
		got := output.text.String()
		if !strings.HasSuffix(got, row.outputEnd) || len(got) > 33<<10 && !strings.Contains(row.command, ">&2") {
			t.Errorf("%s: got %d bytes of output, %.200q, want at most 33 KiB that end in %q", row.command, len(got), got, row.outputEnd)
		}
	}
	for _, command := range []string{"echo result", "echo later; exit 75"} {
		var output taskOutput
		workertest.RunRaw(t, handler(t, exec.Config{Command: command}), "job", nil, workertest.Task(output.attach))
		if got := output.text.String(); got != "" {
			t.Errorf("%s: got the output %q, want none", command, got)
		}
	}
}

func TestStdoutIsKeptAfterTimeout(t *testing.T) {
	t.Parallel()
	started := filepath.Join(t.TempDir(), "started")
	ctx, cancel := context.WithCancelCause(t.Context())
	go func() {
		for _, err := os.Stat(started); err != nil && ctx.Err() == nil; _, err = os.Stat(started) {
			<-time.After(time.Millisecond)
		}
		cancel(worker.ErrTimeout)
	}()
	var output taskOutput
	h := handler(t, exec.Config{Command: `echo waiting for a lock; : >"$F"; sleep 100`, Env: []string{"F=" + started}})
	r := workertest.RunRaw(t, h, "job", nil, workertest.Context(ctx), workertest.Task(output.attach))
	if r.Err == nil || !strings.Contains(r.Err.Error(), "waiting for a lock") || !strings.Contains(output.text.String(), "waiting for a lock") {
		t.Errorf("got the error %v and the output %q, want the program's line in both", r.Err, output.text.String())
	}
}
