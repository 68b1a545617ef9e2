//go:build linux

package exec

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rowlock/rowlock/worker"
)

// late is an output writer that stalls on its first write, like a paused machine.
type late struct{ once sync.Once }

func (l *late) Write(b []byte) (int, error) {
	l.once.Do(func() { time.Sleep(3 * drainTime / 2) }) // fixed wait: the simulated stall
	return len(b), nil
}

// TestOutputIsReadAfterExit checks that all of a program's output is kept, however late it is read.
func TestOutputIsReadAfterExit(t *testing.T) {
	t.Parallel()
	handler, err := Handler(Config{Command: "seq 1 9000 >&2; exit 1"}) // more than one read, but less than a pipe holds
	if err != nil {
		t.Fatal(err)
	}
	task := &worker.RawTask{}
	task.SetOutput(&late{})
	if o := worker.Try(t.Context(), handler, task, nil); o.Err == nil || !strings.HasSuffix(o.Err.Error(), "\n9000") {
		t.Errorf("the error ends in %q", o.Err.Error()[max(0, len(o.Err.Error())-30):])
	}
}
