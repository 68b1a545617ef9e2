//go:build system

package e2e

import (
	"os"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/process"
)

// manualHandler replaces the body of the manual's handler.
const manualHandler = `    if payload == "crash":
        __import__("os")._exit(9)
    if payload == "long":
        time.sleep(3)  # three times the server's session TTL
    if payload == "large":
        return "x" * 2_000_000
    if payload == "exit":
        raise SystemExit(2)
    if payload == "stop":
        signal.raise_signal(signal.SIGTERM)
    if payload == "error":
        raise ValueError("no such address")
`

// TestWorkerFromTheManual runs the program in docs/api/worker.md with a crashing task, a long one, three that fail, and one that a
// signal interrupts.
func TestWorkerFromTheManual(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/api/worker.md")
	if err != nil {
		t.Fatal(err)
	}
	_, program, _ := strings.Cut(string(page), "```python\n")
	program, _, _ = strings.Cut(program, "```")
	n := serve(t, t.TempDir(), nil, "--session-ttl", "1s")
	c := connect(t, n)
	start := func(ttl string) *process.Process {
		edited := strings.NewReplacer("localhost:7302", n.HTTP, "TTL = 300", "TTL = "+ttl,
			"    print(\"sending to\", payload[\"to\"])\n", manualHandler).Replace(program)
		p, err := process.Start("python3", process.Options{Args: []string{"-c", edited}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { kill(t, p) })
		return p
	}
	enqueue := func(payload string) string {
		receipt, err := c.Enqueue(limited(t), client.Raw("", []byte(`"`+payload+`"`)), client.Queue("mail"), client.MaxAttempts(1), client.MaxWorkerDeaths(1))
		if err != nil {
			t.Fatal(err)
		}
		return receipt.ID
	}
	want := func(id string, state client.State, reason string) {
		t.Helper()
		task, err := c.Wait(limited(t), id)
		if err != nil || task.State != state || task.Reason != reason || task.Attempt != 1 {
			t.Fatalf("got %+v and %v, want the state %s and the reason %q after one attempt", task, err, state, reason)
		}
	}

	crash := enqueue("crash")
	start("5")
	want(crash, client.DeadLetter, "poison")

	long, large, exiting, failing := enqueue("long"), enqueue("large"), enqueue("exit"), enqueue("error")
	worker := start("300")
	want(long, client.Completed, "")
	want(large, client.DeadLetter, "failed")
	want(exiting, client.DeadLetter, "attempts_exhausted")
	want(failing, client.DeadLetter, "attempts_exhausted")

	stopped := enqueue("stop")
	if code, err := worker.Wait(limited(t)); code != 0 || err != nil {
		t.Errorf("got the exit code %d and %v after a signal, want 0", code, err)
	}
	want(stopped, client.DeadLetter, "poison") // the worker has closed its session, long before the TTL
}
