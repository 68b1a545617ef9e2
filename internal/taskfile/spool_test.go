package taskfile

import (
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/rowlock/rowlock/input"
)

func openPiped(t *testing.T, source io.Reader) *File {
	t.Helper()
	f, err := Open(t.Context(), "-", source, "default")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}

func TestPipedTasksAreReadAgainFromANamelessCopy(t *testing.T) {
	temp := t.TempDir()
	t.Setenv("TMPDIR", temp)
	const tasks = 50_000 // more than LooksLikeTable reads
	f := openPiped(t, iotest.HalfReader(strings.NewReader(strings.Repeat("{}\n", tasks))))
	if table, err := f.LooksLikeTable(); table || err != nil {
		t.Fatal(table, err)
	}
	for range 2 {
		if n, err := f.Check(); n != tasks || err != nil {
			t.Errorf("got %d tasks, %v, want %d", n, err, tasks)
		}
	}
	if left, err := os.ReadDir(temp); len(left) > 0 || err != nil {
		t.Errorf("a killed process would leave %v, %v", left, err)
	}
}

func TestPipeIsNotReadBeyondAnInvalidLine(t *testing.T) {
	f := openPiped(t, strings.NewReader("{}\n"+strings.Repeat("y\n", 4<<20)))
	_, err := f.Check()
	if line, ok := errors.AsType[*input.LineError](err); !ok || line.Line != 2 {
		t.Errorf("got %v, want an error in line 2", err)
	}
	if f.spool.size > 1<<20 {
		t.Errorf("%d bytes were copied", f.spool.size)
	}
}

func TestBrokenPipeNeverLooksComplete(t *testing.T) {
	f := openPiped(t, iotest.TimeoutReader(strings.NewReader("{}\n{}\n"))) // fails once, and then ends
	for range 2 {
		if _, err := f.Check(); !errors.Is(err, iotest.ErrTimeout) {
			t.Errorf("got %v, want the pipe's error", err)
		}
	}
}

func TestEndlessPipeIsRefused(t *testing.T) {
	f := openPiped(t, strings.NewReader(strings.Repeat("{}\n", 100_000)))
	f.spool.room = 100_000
	if _, err := f.Check(); err == nil || !strings.Contains(err.Error(), "piped input is limited") || f.spool.size > f.spool.room {
		t.Errorf("got %v after %d bytes, want an error about the limit", err, f.spool.size)
	}
}

func TestIdlePipeCanBeInterrupted(t *testing.T) {
	read, write := io.Pipe()
	defer write.Close()
	ctx, cancel := context.WithCancel(t.Context())
	f, err := Open(ctx, "-", read, "default")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	go func() {
		_, _ = io.WriteString(write, "{}\n")
		cancel()
	}()
	if _, err := f.Check(); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want the context's error", err)
	}
}
