//go:build system

package e2e

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
)

// untilLogs waits until the task's output equals want.
func untilLogs(t *testing.T, n *process.Node, id, want string, flags ...string) {
	t.Helper()
	cluster.Eventually(t, fmt.Sprintf("the output is %q", want), func(context.Context) (bool, error) {
		code, stdout, stderr := rowlock(t, n, append([]string{"task", "logs", id}, flags...)...)
		return code == 0 && stdout == want, fmt.Errorf("exit code %d, %q, %q", code, stdout, stderr)
	})
}

// TestTaskLogs reads a task's output while it runs, after its worker is killed, during the next attempt, and after the server is killed.
// Deleting the task deletes the output.
func TestTaskLogs(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	n := serve(t, dir, nil, "--session-ttl", longTTL)
	c := connect(t, n)
	begun, release := filepath.Join(t.TempDir(), "begun"), filepath.Join(t.TempDir(), "release")
	program := script(t, fmt.Sprintf(`
printf 'attempt %%s\n\377\033[31mbytes\n' $ROWLOCK_ATTEMPT >&2
echo >>'%s'
while ! [ -e '%s' ]; do sleep 0.02; done
echo the result
echo the end >&2
`, begun, release))
	first := work(t, n, "--queues", "q", "--exec", program)
	id := enqueue(t, c, "q", "x")
	untilLines(t, begun, 1)
	const bytes = "\xff\x1b[31mbytes\n"
	untilLogs(t, n, id, "attempt 1\n"+bytes)
	kill(t, first)
	untilLogs(t, n, id, "attempt 1\n"+bytes)

	work(t, n, "--queues", "q", "--exec", program)
	untilLines(t, begun, 2)
	untilLogs(t, n, id, "attempt 1\n"+bytes+"attempt 2\n"+bytes)
	follow, err := process.Start(binary, process.Options{Args: []string{"task", "logs", "-f", "--lines", "1", id}, Env: []string{"ROWLOCK_ADDR=" + n.API}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { kill(t, follow) })
	touch(t, release)
	if task := until(t, c, id, "it completes", isState(client.Completed)); string(task.Result) != "the result\n" {
		t.Errorf("the result is %q", task.Result)
	}
	if code, err := follow.Wait(limited(t)); code != 0 || err != nil {
		t.Errorf("following ends with %d, %v: %s", code, err, follow.Stderr)
	}
	untilLogs(t, n, id, "attempt 2\n"+bytes+"the end\n", "--attempt", "2")
	untilLogs(t, n, id, "the end\n", "-n", "1")

	kill(t, n.Process)
	n = serve(t, dir, n)
	untilLogs(t, n, id, "attempt 1\n"+bytes+"attempt 2\n"+bytes+"the end\n")
	if _, stdout, _ := rowlock(t, n, "task", "logs", "-o", "json", id, "--attempt", "1"); !strings.Contains(stdout, `"data_base64":"`) || !strings.Contains(stdout, `"attempt":1`) {
		t.Errorf("as JSON: %s", stdout)
	}
	must(t, n, "task", "delete", id, "--yes")
	if code, _, stderr := rowlock(t, n, "task", "logs", id); code != 3 {
		t.Errorf("of a deleted task: exit code %d: %s", code, stderr)
	}
}

// TestLogsOfLostMember kills the member that stores a task's output. The worker must continue on another member. Until the first member
// returns, its part is missing and readers get a warning.
func TestLogsOfLostMember(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	begun, release := filepath.Join(t.TempDir(), "begun"), filepath.Join(t.TempDir(), "release")
	worker, err := process.Start(binary, process.Options{
		Args: []string{"worker", "--queues", "q", "--exec", script(t, fmt.Sprintf(`
echo before >&2
echo >>'%s'
while ! [ -e '%s' ]; do sleep 0.02; done
echo after >&2
`, begun, release))},
		Env: []string{"ROWLOCK_ADDR=" + c.AddrList()},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { kill(t, worker) })
	id := enqueue(t, connect(t, c.Node(0)), "q", "x")
	untilLines(t, begun, 1)
	lost := -1
	cluster.Eventually(t, "a member has the output", func(context.Context) (bool, error) {
		for i := range c.Members {
			files, err := filepath.Glob(filepath.Join(c.Members[i].DataDir, "output", "*"))
			for _, path := range files {
				if text, _ := os.ReadFile(path); bytes.Contains(text, []byte("before\n")) { // the next poll retries a failed read
					lost = i
				}
			}
			if err != nil {
				return false, err
			}
		}
		return lost >= 0, nil
	})
	n := c.Node((lost + 1) % 3)
	api := connect(t, n)
	untilLogs(t, n, id, "before\n")
	if err := c.Node(lost).Signal(syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	touch(t, release)
	until(t, api, id, "it completes", isState(client.Completed))
	untilLogs(t, n, id, "after\n")
	cluster.Eventually(t, "the reader gets a warning", func(context.Context) (bool, error) {
		_, _, stderr := rowlock(t, n, "task", "logs", id)
		return strings.Contains(stderr, fmt.Sprintf("no response from n%d", lost)), fmt.Errorf("%s", stderr)
	})
	c.start(lost)
	untilLogs(t, n, id, "before\nafter\n")
}
