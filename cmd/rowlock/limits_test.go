package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
)

// limitsServer starts a server, and returns its address and a function that runs a command that must succeed.
func limitsServer(t *testing.T) (string, func(args ...string) (stdout, stderr string)) {
	server := started(t, "server", "--data-dir", filepath.Join(t.TempDir(), "data"), "--bootstrap-expect", "1")
	t.Cleanup(func() { server.stop() })
	return server.API, func(args ...string) (string, string) {
		t.Helper()
		code, stdout, stderr := run(t, server.API, args...)
		if code != cli.ExitDone {
			t.Fatalf("%v: exit code %d: %s", args, code, stderr)
		}
		return strings.TrimSpace(stdout), stderr
	}
}

func TestDoctorWarnsOfNearLimits(t *testing.T) {
	addr, must := limitsServer(t)
	var lines strings.Builder
	for i := range 8000 {
		fmt.Fprintf(&lines, "{\"queue\":\"q%d\"}\n", i)
	}
	file := filepath.Join(t.TempDir(), "tasks.jsonl")
	write(t, file, lines.String())
	must("enqueue", "--from-file", file)
	must("queue", "set", "q999", "--max-tasks", "1") // on the last page of the list
	awaitFinding(t, addr, "8000 of at most 10000 queues", "rowlock queue delete")
	awaitFinding(t, addr, "1 of at most 1 tasks", "rowlock queue set q999 --max-tasks")
}

func TestListOfBatchKeepsResultsOrWarns(t *testing.T) {
	_, must := limitsServer(t)
	must("queue", "set", "pages", "--retention-tasks", "1")
	batch, _ := must("batch", "create")
	for range 3 {
		must("enqueue", "pages", "--batch", batch)
	}
	must("worker", "--queues", "pages", "--exec", "echo 1", "--max-tasks", "3")
	expect := func(tasks int, warning bool) {
		t.Helper()
		for _, command := range [][]string{{"task", "list", "-o", "json"}, {"task", "export"}} {
			stdout, stderr := must(append(command, "--batch", batch, "--state", "completed")...)
			if strings.Count(stdout, batch) != tasks || strings.Contains(stderr, "retention") != warning {
				t.Errorf("%v: want %d tasks and warning=%v, got:\n%s\n%s", command, tasks, warning, stdout, stderr)
			}
		}
	}
	expect(3, false)
	must("batch", "close", batch)
	expect(1, true)
}
