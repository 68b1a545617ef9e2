//go:build system && examples

package e2e

import (
	"context"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
)

// goExample builds a program of examples/go, and returns its path and the options that point it at the node.
func goExample(t *testing.T, n *process.Node, name string, args ...string) (string, process.Options) {
	t.Helper()
	program, err := process.BuildTool(t.Context(), t.TempDir(), "./examples/go/"+name)
	if err != nil {
		t.Fatal(err)
	}
	return program, process.Options{Args: args, Env: []string{"ROWLOCK_ADDR=" + n.API}}
}

// runGoExample runs a program of examples/go to its end, and returns its output.
func runGoExample(t *testing.T, n *process.Node, name string, args ...string) string {
	t.Helper()
	program, options := goExample(t, n, name, args...)
	code, stdout, stderr, err := process.Run(limited(t), program, options)
	if err != nil || code != 0 {
		t.Fatalf("%s: exit code %d, %v\n%s", name, code, err, stderr)
	}
	return stdout
}

func TestMailExamples(t *testing.T) {
	t.Parallel()
	n := serve(t, t.TempDir(), nil)
	c := connect(t, n)
	ids := strings.Fields(runGoExample(t, n, "producer", "ada@example.com", "ada@example.com", "nobody"))
	if len(ids) != 3 || ids[0] != ids[1] || ids[0] == ids[2] {
		t.Fatalf("got IDs %v, want one task for the repeated address and one for the other", ids)
	}
	digest := strings.TrimSpace(runGoExample(t, n, "schedule"))

	w, err := process.Start(goExample(t, n, "worker"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { kill(t, w) })
	until(t, c, ids[2], "the invalid address is a dead letter", isState(client.DeadLetter))
	cluster.Eventually(t, "both messages are being sent", func(context.Context) (bool, error) {
		return strings.Count(w.Stdout.String(), "sending") == 2, nil
	})
	stop(t, w) // the handlers take a second, so they are still running
	for _, id := range []string{ids[0], digest} {
		task, err := c.Get(limited(t), id)
		if err != nil {
			t.Fatal(err)
		}
		if task.State != client.Completed || strings.Contains(string(task.Payload), "{{") {
			t.Errorf("after the shutdown, task %s is %s with payload %s, want it completed and without placeholders", id, task.State, task.Payload)
		}
	}
}

func TestWorkflowExample(t *testing.T) {
	t.Parallel()
	n := serve(t, t.TempDir(), nil)
	if got, want := runGoExample(t, n, "workflow"), "charge completed\nship dead_letter\nrefund completed\n"; got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}
