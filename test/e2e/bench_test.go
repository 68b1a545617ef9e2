//go:build system

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/internal/loadgen"
	"github.com/rowlock/rowlock/internal/test/process"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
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

// An enqueue that reaches the cluster after the removal of the benchmark's queue creates the queue again.
func TestInterruptedBenchRemovesItsQueueAfterTheLastEnqueue(t *testing.T) {
	n := serve(t, t.TempDir(), nil)
	queues := func() string { return must(t, n, "queue", "list", "-o", "json") }
	none := queues()
	for _, mode := range []loadgen.Mode{loadgen.Enqueue, loadgen.EnqueueSingle, loadgen.Latency} {
		ctx, interrupt := context.WithCancel(limited(t))
		var inFlight atomic.Int32
		// The first enqueue interrupts the benchmark. Enqueues arrive late, even if the caller has given up.
		slowLink := grpc.WithChainUnaryInterceptor(func(
			ctx context.Context, method string, request, response any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
		) error {
			if method == pb.QueueService_PurgeQueue_FullMethodName && inFlight.Load() > 0 {
				t.Errorf("%s: the queue was purged while an enqueue was in flight", mode)
			}
			if method == pb.TaskService_Enqueue_FullMethodName {
				inFlight.Add(1)
				defer inFlight.Add(-1)
				interrupt()
				time.Sleep(200 * time.Millisecond) // fixed wait: the delay of a slow link
				ctx = context.WithoutCancel(ctx)
			}
			return invoke(ctx, method, request, response, conn, options...)
		})
		remote := loadgen.Remote{Addrs: []string{n.API}, DialOptions: []grpc.DialOption{slowLink}}

		_, err := loadgen.Run(ctx, loadgen.Config{
			Mode: mode, PayloadBytes: 8, Producers: 2, Clients: 1, Batch: 2, Concurrency: 1, Duration: time.Minute, Rate: 100,
			Server: func(loadgen.Mode) (loadgen.Server, error) { return remote, nil },
		})
		interrupt()
		if left := queues(); !errors.Is(err, context.Canceled) || left != none {
			t.Errorf("%s: got %v and the queues %s; want the interruption and no queue", mode, err, left)
		}
	}
}
