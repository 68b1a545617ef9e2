//go:build system

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/worker"
)

const (
	// containerMemory is the hard cap. The server gets the limit that it would choose in a container of this size.
	containerMemory = 128 << 20
	// untouchedMemory is address space that the Go runtime maps but doesn't use. RLIMIT_DATA counts it, and a container wouldn't.
	untouchedMemory = 96 << 20
)

// serveCapped starts a server under RLIMIT_DATA, which needs no privilege. Like a container, it also kills the server when its
// anonymous memory exceeds containerMemory.
func serveCapped(t *testing.T, dir string, before *process.Node) *process.Node {
	t.Helper()
	script := fmt.Sprintf(`ulimit -d %d && exec "$@"`, (containerMemory+untouchedMemory)>>10)
	n, err := process.StartNodeIn(limited(t), "sh", []string{"GOMAXPROCS=2"}, before, "-c", script, "sh",
		binary, "server", "--data-dir", dir, "--bootstrap-expect", "1", "--memory-limit", strconv.Itoa(containerMemory/4*3))
	if err != nil {
		t.Fatal(err)
	}
	watchMemory(t, n.Process)
	return n
}

// watchMemory kills a process and fails the test if the process's anonymous memory exceeds containerMemory. It also kills the process when
// the test ends.
func watchMemory(t *testing.T, p *process.Process) {
	t.Helper()
	var watching sync.WaitGroup
	watching.Go(func() {
		peak := 0
		for peak <= containerMemory {
			select {
			case <-p.Exited():
				t.Logf("peak memory: %d MiB", peak>>20)
				return
			case <-time.After(5 * time.Millisecond):
				peak = max(peak, anonymousMemory(p.PID()))
			}
		}
		t.Errorf("the process uses %d MiB, and is killed", peak>>20)
		kill(t, p)
	})
	t.Cleanup(func() {
		kill(t, p)
		if watching.Wait(); t.Failed() {
			t.Logf("log:\n%s", p.Stderr)
		}
	})
}

// anonymousMemory returns 0 for a process that has exited.
func anonymousMemory(pid int) (bytes int) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, value, _ := strings.Cut(string(status), "RssAnon:")
	fmt.Sscan(value, &bytes)
	return bytes << 10
}

// TestFullMemory fills a server under a hard memory cap until it refuses tasks, kills and restarts it, and drains it.
func TestFullMemory(t *testing.T) {
	for name, options := range map[string]func(key string) []client.Option{
		"keys": func(key string) []client.Option {
			return []client.Option{client.Unique(key), client.FairKey(key), client.Label("customer", key)}
		},
		"plain": func(string) []client.Option { return nil },
	} {
		if name == "keys" || suite.Long() {
			t.Run(name, func(t *testing.T) { testFullMemory(t, options) })
		}
	}
}

func testFullMemory(t *testing.T, options func(key string) []client.Option) {
	dir := t.TempDir()
	n := serveCapped(t, dir, nil)
	c := connect(t, n)
	enqueue(t, c, "small", "1")
	accepted := fillMemory(t, c, options)
	t.Logf("%d tasks were accepted", len(accepted))

	if code, _, stderr := rowlock(t, n, "enqueue", "mail"); code != 4 || !strings.Contains(stderr, "--memory-limit") {
		t.Errorf("enqueue: exit code %d, %q", code, stderr)
	}
	if code, stdout, _ := rowlock(t, n, "doctor"); code == 0 || !strings.Contains(stdout, "the largest queue is mail") {
		t.Errorf("doctor: exit code %d\n%s", code, stdout)
	}
	kill(t, n.Process)
	n = serveCapped(t, dir, n)
	must(t, n, "task", "list", "--queue", "mail")
	must(t, n, "backup", "save", "--to", t.TempDir())
	must(t, n, "check") // loads a second copy of the state
	must(t, n, "queue", "purge", "small", "--yes")

	drainExactly(t, c, accepted)
	cluster.Eventually(t, "tasks are accepted again", func(ctx context.Context) (bool, error) {
		_, err := c.Enqueue(ctx, client.Raw("", nil), client.Queue("small"))
		return err == nil, err
	})
	stop(t, n.Process)
}

// fillMemory enqueues until tasks are refused, and returns the payloads of the accepted ones by ID.
func fillMemory(t *testing.T, c *client.Client, options func(key string) []client.Option) map[string]string {
	t.Helper()
	accepted := map[string]string{}
	for {
		tasks, payloads := make([]client.NewTask, 5000), make([]string, 5000)
		for i := range tasks {
			key := strconv.Itoa(len(accepted) + i)
			payloads[i] = key + strings.Repeat(" ", 500) // a request then needs several log entries
			tasks[i] = client.NewTask{Args: client.Raw("send", []byte(payloads[i])), Options: append(options(key), client.Queue("mail"))}
		}
		receipts, err := c.EnqueueMany(limited(t), tasks)
		for i, r := range receipts {
			if r.Err == nil {
				accepted[r.ID] = payloads[i]
			}
		}
		if err == nil {
			continue
		}
		if refusal, ok := errors.AsType[*client.Error](err); !ok || !errors.Is(err, client.ErrNoMemory) || refusal.RetryAfter <= 0 {
			t.Fatalf("after %d tasks: %v, want ErrNoMemory with a retry hint", len(accepted), err)
		}
		return accepted
	}
}

// drainExactly checks that the queue holds the accepted tasks and no others, by running them.
func drainExactly(t *testing.T, c *client.Client, accepted map[string]string) {
	t.Helper()
	w, err := worker.New(c, worker.Config{Queues: map[string]int{"mail": 1}, Concurrency: 500})
	if err != nil {
		t.Fatal(err)
	}
	w.HandleFunc("send", func(_ context.Context, task *worker.RawTask) error {
		if string(task.Payload) != accepted[task.ID] {
			t.Errorf("task %s was refused, or has the wrong payload", task.ID)
		}
		return nil
	})
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { w.Run(ctx) })
	defer running.Wait()
	defer cancel()
	for completed, left := uint64(0), uint64(1); left > 0 || completed < uint64(len(accepted)); {
		cluster.Eventually(t, "more tasks are completed", func(ctx context.Context) (bool, error) {
			q, err := c.Queues().Get(ctx, "mail")
			if err != nil || q.CompletedTotal == completed {
				return false, err
			}
			completed, left = q.CompletedTotal, q.Pending+q.Running
			return true, nil
		})
	}
}
