//go:build system

package e2e

import (
	"context"
	"strings"
	"syscall"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
)

// waitTimeout limits the wait for something that should happen soon.
const waitTimeout = cluster.DefaultTimeout

// limited returns the test's context with a timeout of waitTimeout.
func limited(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	t.Cleanup(cancel)
	return ctx
}

// serve starts a single-member cluster on dir, and kills it when the test ends. If before is not nil, its addresses are reused.
func serve(t *testing.T, dir string, before *process.Node, flags ...string) *process.Node {
	t.Helper()
	return startNode(t, before, append([]string{"server", "--data-dir", dir, "--bootstrap-expect", "1"}, flags...)...)
}

// startNode is like serve, for any command that runs a server.
func startNode(t *testing.T, before *process.Node, args ...string) *process.Node {
	t.Helper()
	n, err := process.StartNode(limited(t), binary, before, args...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		kill(t, n.Process)
		if t.Failed() {
			t.Logf("server log:\n%s", n.Stderr)
		}
	})
	return n
}

func kill(t *testing.T, p *process.Process) {
	t.Helper()
	if err := p.Kill(); err != nil {
		t.Error(err)
	}
}

// stop sends SIGTERM and checks that the process exits successfully.
func stop(t *testing.T, p *process.Process) {
	t.Helper()
	signal(t, p, syscall.SIGTERM)
	if code, err := p.Wait(limited(t)); err != nil || code != 0 {
		t.Errorf("exit code %d after SIGTERM, error %v\n%s", code, err, p.Stderr)
	}
}

func signal(t *testing.T, p *process.Process, s syscall.Signal) {
	t.Helper()
	if err := p.Signal(s); err != nil {
		t.Fatal(err)
	}
}

// connect returns a client of the node.
func connect(t *testing.T, n *process.Node) *client.Client {
	t.Helper()
	return dial(t, n.API)
}

// dial returns a client that is closed when the test ends.
func dial(t *testing.T, addrs ...string) *client.Client {
	t.Helper()
	c, err := client.New(client.Config{Addrs: addrs})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// rowlock runs a command against the node and returns its exit code and output.
func rowlock(t *testing.T, n *process.Node, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	code, stdout, stderr, err := process.Run(limited(t), binary, process.Options{Args: args, Env: []string{"ROWLOCK_ADDR=" + n.API}})
	if err != nil {
		t.Fatal(err)
	}
	return code, stdout, stderr
}

// must runs a command that must succeed, and returns its output.
func must(t *testing.T, n *process.Node, args ...string) string {
	t.Helper()
	code, stdout, stderr := rowlock(t, n, args...)
	if code != 0 {
		t.Fatalf("rowlock %s: exit code %d: %s", strings.Join(args, " "), code, stderr)
	}
	return stdout
}

// work starts `rowlock worker`; it is killed when the test ends.
func work(t *testing.T, n *process.Node, args ...string) *process.Process {
	t.Helper()
	w, err := process.Start(binary, process.Options{Args: append([]string{"worker"}, args...), Env: []string{"ROWLOCK_ADDR=" + n.API}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		kill(t, w)
		if t.Failed() {
			t.Logf("worker log:\n%s", w.Stderr)
		}
	})
	return w
}

// enqueue enqueues one task.
func enqueue(t *testing.T, c *client.Client, queue, payload string, options ...client.Option) string {
	t.Helper()
	receipt, err := c.Enqueue(limited(t), client.Raw("", []byte(payload)), append(options, client.Queue(queue))...)
	if err != nil {
		t.Fatal(err)
	}
	return receipt.ID
}

// until polls the task until the condition holds, and returns it.
func until(t *testing.T, c *client.Client, id, what string, holds func(*client.TaskInfo) bool) *client.TaskInfo {
	t.Helper()
	var task *client.TaskInfo
	cluster.Eventually(t, what, func(ctx context.Context) (bool, error) {
		var err error
		task, err = c.Get(ctx, id)
		return err == nil && holds(task), err
	})
	return task
}

// isState is a condition for until.
func isState(s client.State) func(*client.TaskInfo) bool {
	return func(task *client.TaskInfo) bool { return task.State == s }
}
