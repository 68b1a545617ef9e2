package cli

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func tasksOf(ids ...string) []*rowlockv1.Task {
	var list []*rowlockv1.Task
	for _, id := range ids {
		list = append(list, &rowlockv1.Task{Id: id})
	}
	return list
}

// writeLines opens a TaskWriter, writes the tasks, and ends it with the error failed.
func writeLines(t *testing.T, path string, written int64, failed error, ids ...string) *TaskWriter {
	t.Helper()
	l, err := OpenTaskWriter(io.Discard, path, written)
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Write(tasksOf(ids...)); err != nil {
		t.Fatal(err)
	}
	l.Keep = true
	if err := l.End(failed); err != nil {
		t.Fatal(err)
	}
	return l
}

// TestTaskWriterResumes interrupts an export twice and then finishes it. The file must contain each task exactly once.
func TestTaskWriterResumes(t *testing.T) {
	path := filepath.Join(t.TempDir(), "tasks.jsonl")
	unfinished := path + UnfinishedSuffix
	interrupted := errors.New("interrupted")
	first := writeLines(t, path, 0, interrupted, "1", "2")
	if _, err := os.Stat(path); err == nil {
		t.Error("the interrupted export has its final name")
	}
	text, err := os.ReadFile(unfinished)
	if err != nil || int64(len(text)) != first.Bytes || bytes.Count(text, []byte("\n")) != 2 {
		t.Fatalf("want 2 lines and %d bytes, got %q, %v", first.Bytes, text, err)
	}
	// Simulate a resumed export that was killed after writing one and a half tasks.
	if err := os.WriteFile(unfinished, append(bytes.Clone(text), `{"id":"3"}`+"\n"+`{"id":`...), 0o600); err != nil {
		t.Fatal(err)
	}
	writeLines(t, path, first.Bytes, nil, "3", "4")
	whole, err := os.ReadFile(path)
	if err != nil || bytes.Count(whole, []byte("\n")) != 4 || bytes.Count(whole, []byte(`"id":"3"`)) != 1 || !bytes.HasPrefix(whole, text) {
		t.Errorf("%q, %v", whole, err)
	}
	if _, err := os.Stat(unfinished); err == nil {
		t.Error("the unfinished file still exists")
	}
	// An existing file is never written without --cursor. With --cursor, it is treated as the redirected stdout of the first run.
	if _, err := OpenTaskWriter(io.Discard, path, 0); err == nil || !strings.Contains(err.Error(), "already exists") {
		t.Errorf("existing file: got %v, want an error that it already exists", err)
	}
	if _, err := OpenTaskWriter(io.Discard, path, int64(len(whole))+1); err == nil || !strings.Contains(err.Error(), "--cursor") {
		t.Errorf("file too short to resume: got %v, want an error about --cursor", err)
	}
	if now, err := os.ReadFile(path); err != nil || !bytes.Equal(now, whole) {
		t.Errorf("a rejected open changed the file: %q, %v", now, err)
	}
	writeLines(t, path, first.Bytes, nil, "5")
	if now, err := os.ReadFile(path); err != nil || bytes.Count(now, []byte("\n")) != 3 || !bytes.HasPrefix(now, text) {
		t.Errorf("%q, %v", now, err)
	}
}

// TestTaskWriterLocksAndCleansUp checks that a second writer is rejected, and that a file that cannot be resumed is removed.
func TestTaskWriterLocksAndCleansUp(t *testing.T) {
	path := filepath.Join(t.TempDir(), "tasks.jsonl")
	l, err := OpenTaskWriter(io.Discard, path, 0)
	if err != nil {
		t.Fatal(err)
	}
	_, err = OpenTaskWriter(io.Discard, path, 0)
	if refused, ok := errors.AsType[*ExitError](err); !ok || refused.Code != ExitRefused {
		t.Errorf("second writer: got %v, want ExitRefused", err)
	}
	if err := l.End(errors.New("no space left")); err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(filepath.Dir(path)); err != nil || len(left) > 0 {
		t.Errorf("got files %v, %v, want none", left, err)
	}
}
