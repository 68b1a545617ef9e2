package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
)

// enqueueLines enqueues n tasks. line is the JSON of a task, with a verb for its number.
func enqueueLines(t *testing.T, addr string, n int, line string) {
	t.Helper()
	var tasks, stderr strings.Builder
	for i := range n {
		fmt.Fprintf(&tasks, line+"\n", i)
	}
	args := []string{"enqueue", "mail", "--from-file", "-", "--addr", addr}
	if code := Main(t.Context(), args, strings.NewReader(tasks.String()), io.Discard, &stderr, nil); code != cli.ExitDone {
		t.Fatalf("enqueue: exit code %d: %s", code, &stderr)
	}
}

func countItems(t *testing.T, list string) int {
	t.Helper()
	var items []json.RawMessage
	if err := json.Unmarshal([]byte(list), &items); err != nil {
		t.Fatal(err)
	}
	return len(items)
}

func TestMachineReadableListsAreComplete(t *testing.T) {
	t.Parallel()
	const n = 105
	s := started(t, "dev")
	defer s.stop()
	enqueueLines(t, s.API, n, `{"kind": "kind%d", "max_attempts": 1}`)
	mustRun(t, s.API, "worker", "--queues", "mail", "--exec", "exit 100", "--until-empty")
	for i := range n {
		mustRun(t, s.API, "queue", "pause", fmt.Sprint("paused", i))
	}

	for _, command := range []string{"task list", "task search", "dlq list", "dlq groups", "queue list", "audit list"} {
		list := func(flags string) string { return mustRun(t, s.API, strings.Fields(command+" "+flags)...) }
		if got := countItems(t, list("-o json")); got < n {
			t.Errorf("%s: JSON has %d items, want at least %d", command, got, n)
		}
		if got := strings.Count("\n"+list("-o yaml"), "\n- "); got < n {
			t.Errorf("%s: YAML has %d items, want at least %d", command, got, n)
		}
		if got := countItems(t, list("-o json --limit 100")); got != 100 {
			t.Errorf("%s: --limit 100 lists %d items", command, got)
		}
		if got := strings.Count(list(""), "\n"); got != 101 {
			t.Errorf("%s: the table has %d lines, want a header and 100 rows", command, got)
		}
	}
	if got := countItems(t, mustRun(t, s.API, "task", "list", "-o", "json", "--cursor", "")); got != 100 {
		t.Errorf("the first page of a script that follows cursors has %d items", got)
	}
}

// actingReader is the reader of a pipe, which acts as soon as the first page arrives.
type actingReader struct {
	got   bytes.Buffer
	first sync.Once
	act   func()
}

func (r *actingReader) Write(page []byte) (int, error) {
	r.first.Do(r.act)
	return r.got.Write(page)
}

func TestPipelineChangesTasksWhileTheyAreListed(t *testing.T) {
	t.Parallel()
	const n = cli.PageSize + 50
	s := started(t, "dev")
	defer s.stop()
	enqueueLines(t, s.API, n, `{"payload": %d}`)
	list := func(command string, act func()) int {
		reader := &actingReader{act: act}
		if code := Main(t.Context(), strings.Fields(command+" -o json --addr "+s.API), strings.NewReader(""), reader, io.Discard, nil); code != cli.ExitDone {
			t.Fatalf("%s: exit code %d", command, code)
		}
		return countItems(t, reader.got.String())
	}

	enqueueMore := func() { enqueueLines(t, s.API, 10, `{"payload": %d}`) }
	if got := list("task list --queue mail", enqueueMore); got != n {
		t.Errorf("a pipeline that enqueues got %d tasks, want the %d that existed", got, n)
	}
	cancelAll := func() { mustRun(t, s.API, "task", "cancel", "--queue", "mail", "--yes") }
	if got := list("task search --queue mail", cancelAll); got != n+10 {
		t.Errorf("a pipeline that cancels got %d tasks, want each of %d once", got, n+10)
	}
}
