package main

import (
	"errors"
	"path/filepath"
	"regexp"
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
	if _, stderr := must("enqueue", "mail", "--from-file", file, "--request-id", id[1]); !strings.Contains(stderr, "at or before line 5000 ") {
		t.Errorf("got %q, want the last line that was replayed", stderr)
	}
	if queue, _ := must("queue", "get", "mail", "-o", "json"); !strings.Contains(queue, `"pending": 5001`) {
		t.Errorf("got %s, want 5001 pending tasks", queue)
	}
}
