package main

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// lastOutput fails every write, and records what the command had printed on stderr before the first.
type lastOutput struct {
	stderr  strings.Builder
	printed *string
}

func (o *lastOutput) Write([]byte) (int, error) {
	if o.printed == nil {
		o.printed = new(o.stderr.String())
	}
	return 0, errors.New("the command was killed")
}

// TestKilledLoadCanBeResumed uses only the output that a user has if the command is killed after its first request.
func TestKilledLoadCanBeResumed(t *testing.T) {
	addr, must := limitsServer(t)
	file := filepath.Join(t.TempDir(), "tasks.jsonl")
	write(t, file, strings.Repeat("{}\n", 5001))
	var out lastOutput
	Main(t.Context(), []string{"enqueue", "mail", "--from-file", file, "--addr", addr}, strings.NewReader(""), &out, &out.stderr, nil)
	if out.printed == nil {
		t.Fatalf("got no task IDs: %s", &out.stderr)
	}
	id := regexp.MustCompile(`--request-id (\S+)`).FindStringSubmatch(*out.printed)
	if id == nil {
		t.Fatalf("got %q before the first task ID, want the request ID", *out.printed)
	}
	if _, stderr := must("enqueue", "mail", "--from-file", file, "--request-id", id[1]); strings.Contains(stderr, "may be missing") {
		t.Errorf("got %q, want no doubt about an unchanged file", stderr)
	}
	if queue, _ := must("queue", "get", "mail", "-o", "json"); !strings.Contains(queue, `"pending": 5001`) {
		t.Errorf("got %s, want 5001 pending tasks", queue)
	}
}

func TestResumedLoadOfAnEditedFileFails(t *testing.T) {
	addr, must := limitsServer(t)
	lines := make([]string, 5010)
	for i := range lines {
		lines[i] = fmt.Sprintf(`{"payload":%d}`, i)
	}
	load := func(lines []string, separator string) (code int, stderr string) {
		var out strings.Builder
		args := []string{"enqueue", "mail", "--from-file", "-", "--request-id", "load", "--addr", addr}
		return Main(t.Context(), args, strings.NewReader(strings.Join(lines, separator)), io.Discard, &out, nil), out.String()
	}
	expect := func(edit string, lines []string, want string) {
		t.Helper()
		if code, stderr := load(lines, "\n"); code != 4 || !strings.Contains(stderr, want) {
			t.Errorf("%s: got exit code %d and %q, want 4 and %q", edit, code, stderr, want)
		}
	}
	must("queue", "set", "mail", "--max-tasks", "5000")
	load(lines, "\n")
	must("queue", "set", "mail", "--max-tasks", "9000")
	expect("removed", slices.Delete(slices.Clone(lines), 16, 17), "lines 1 to 5009 are in doubt")
	expect("inserted", slices.Insert(slices.Clone(lines), 16, "{}"), "lines 1 to 5011 are in doubt")

	lines[5005] = `{"payload":"no request with this line has enqueued anything"}`
	if code, stderr := load(lines, "\r\n"); code != 0 {
		t.Fatalf("with other line endings: got exit code %d: %s", code, stderr)
	}
	expect("reordered", slices.Concat(lines[1:2], lines[:1], lines[2:]), "lines 1 to 5000 are in doubt")
	expect("appended", append(slices.Clone(lines), "{}"), "lines 5001 to 5011 are in doubt")
	expect("truncated", lines[:5000], "the lines after line 5000 were removed")
	if queue, _ := must("queue", "get", "mail", "-o", "json"); !strings.Contains(queue, `"pending": 5010`) {
		t.Errorf("got %s, want 5010 pending tasks", queue)
	}
}
