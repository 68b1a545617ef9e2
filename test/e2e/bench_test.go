//go:build system

package e2e

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/rowlock/rowlock/test/process"
)

// TestBench runs `rowlock bench` against its own server, with and without credentials, and against an existing server.
func TestBench(t *testing.T) {
	there := serve(t, t.TempDir(), nil)
	for name, flags := range map[string][]string{"its own": {"--secure"}, "without credentials": nil, "another": {"--addr", there.API}} {
		code, stdout, stderr, err := process.Run(limited(t), binary, process.Options{
			Args: append([]string{"bench", "lifecycle", "--duration", "1s", "--clients", "2", "-o", "json"}, flags...),
		})
		if err != nil || code != 0 {
			t.Fatalf("%s: exit code %d, %v: %s", name, code, err, stderr)
		}
		var report struct {
			LifecyclePerS float64            `json:"lifecycle_per_s"`
			CPU           map[string]float64 `json:"server_cpu_us_per_task"`
			Allocations   map[string]float64 `json:"server_allocations_per_task"`
		}
		if err := json.Unmarshal([]byte(stdout), &report); err != nil {
			t.Fatal(err)
		}
		// CPU time requires the command's own server, and allocations also require unauthenticated metrics.
		ours, open := name != "another", name == "without credentials"
		if report.LifecyclePerS <= 0 || (report.CPU["lifecycle"] > 0) != ours || (report.Allocations["lifecycle"] > 0) != open {
			t.Errorf("%s: measured %s", name, stdout)
		}
	}
	if list := must(t, there, "queue", "list"); strings.Contains(list, "bench-") {
		t.Errorf("a queue remains:\n%s", list)
	}
}

// With --addr, the command explains a wrong setting before it enqueues anything, and leaves no queue behind.
func TestBenchAgainstSecureServer(t *testing.T) {
	ids := newIdentities(t)
	file := func(name string) string { return filepath.Join(ids.dir, name) }
	must(t, &process.Node{}, "token", "new", "--out", file("admin"))
	n := serve(t, t.TempDir(), nil, ids.flags("member", "--bootstrap-token-file", file("admin"))...)
	as := func(token string, args ...string) []string {
		return append(slices.Clone(args), "--tls-ca", file("ca.pem"), "--token-file", file(token))
	}
	for name, roles := range map[string]string{"app": "producer,worker", "bench": "operator,worker"} {
		must(t, n, as("admin", "token", "create", name, "--role", roles, "--queues", "bench-*", "--out", file(name))...)
	}
	queues := func() string { return must(t, n, as("admin", "queue", "list", "-o", "json")...) }
	none := queues()
	bench := []string{"bench", "enqueue-single", "--producers", "2", "--duration", "1h", "--addr", n.API}
	for want, args := range map[string][]string{
		"requires TLS":          bench,
		"requires a token":      append(slices.Clone(bench), "--tls-ca", file("ca.pem")),
		"must be able to purge": as("app", bench...),
		"no server at":          {"bench", "--addr", "127.0.0.1:1"},
		"requires --addr":       as("bench", "bench"),
	} {
		if code, _, stderr := rowlock(t, n, args...); code == 0 || !strings.Contains(stderr, want) || queues() != none {
			t.Errorf("exit code %d, %q, queues %s; want %q and no queue", code, stderr, queues(), want)
		}
	}
	p, err := process.Start(binary, process.Options{Args: as("bench", bench...)})
	if err != nil {
		t.Fatal(err)
	}
	defer kill(t, p)
	for ctx := limited(t); queues() == none; {
		if ctx.Err() != nil {
			t.Fatalf("no task was enqueued: %s", p.Stderr)
		}
	}
	signal(t, p, syscall.SIGINT)
	if _, err := p.Wait(limited(t)); err != nil || queues() != none {
		t.Errorf("after an interrupt: %v, queues %s\n%s", err, queues(), p.Stderr)
	}
}
