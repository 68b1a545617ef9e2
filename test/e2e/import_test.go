//go:build system

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
)

// TestImportKilled kills several imports partway through, and the server during one of them. After the import is repeated, no task may be
// missing or duplicated, and tasks that were cancelled in between must stay cancelled.
func TestImportKilled(t *testing.T) {
	const number = 12_000
	dir := t.TempDir()
	n := serve(t, dir, nil)
	c := connect(t, n)
	tasks := make([]client.NewTask, number)
	for i := range tasks {
		tasks[i] = client.NewTask{Args: client.Raw("k", []byte(strings.Repeat("x", 200))), Options: []client.Option{client.Queue("q")}}
	}
	if _, err := c.EnqueueMany(limited(t), tasks); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "tasks.jsonl")
	must(t, n, "task", "export", "--queue", "q", "--to", file)
	must(t, n, "task", "delete", "--queue", "q", "--yes")

	pending := func(ctx context.Context) (uint64, error) {
		q, err := c.Queues().Get(ctx, "q")
		if err != nil {
			return 0, err
		}
		return q.Pending, nil
	}
	var ended []string
	for round := range 4 {
		before, err := pending(limited(t))
		if err != nil {
			t.Fatal(err)
		}
		p, err := process.Start(binary, process.Options{Args: []string{"backup", "import", file}, Env: []string{"ROWLOCK_ADDR=" + n.API}})
		if err != nil {
			t.Fatal(err)
		}
		cluster.Eventually(t, "the import makes progress", func(ctx context.Context) (bool, error) {
			now, err := pending(ctx)
			return now > before || now+uint64(len(ended)) == number, err
		})
		if round == 2 {
			kill(t, n.Process)
			n = serve(t, dir, n)
		}
		kill(t, p)
		some, _, err := c.Page(limited(t), client.Query{Queue: "q", PageSize: 5})
		if err != nil {
			t.Fatal(err)
		}
		for _, task := range some {
			ended = append(ended, task.ID)
			if _, err := c.Cancel(limited(t), task.ID); err != nil {
				t.Fatal(err)
			}
		}
	}
	for range 2 {
		must(t, n, "backup", "import", file)
	}
	seen := map[string]bool{}
	for task, err := range c.List(limited(t), client.Query{Queue: "q", OmitPayload: true, PageSize: 1000}) {
		if err != nil {
			t.Fatal(err)
		}
		if seen[task.ID] {
			t.Errorf("task %s is there twice", task.ID)
		}
		seen[task.ID] = true
	}
	for _, id := range ended {
		if seen[id] {
			t.Errorf("task %s was cancelled and is there again", id)
		}
	}
	if len(seen)+len(ended) != number {
		t.Errorf("%d tasks are there and %d have ended: want %d", len(seen), len(ended), number)
	}
	code, _, stderr := rowlock(t, n, "backup", "import", file, "--on-conflict", "fail")
	if want := fmt.Sprintf("%d of %d tasks cannot be imported (%d task_exists)", number, number, number); code != 4 || !strings.Contains(stderr, want) {
		t.Errorf("exit code %d, want %q: %s", code, want, stderr)
	}
	stop(t, n.Process)
}

// TestImportMerges imports a backup into a cluster whose own tasks have the same IDs, repeats the import, and then imports a later backup.
// One child task is imported in a later request than its parent.
func TestImportMerges(t *testing.T) {
	t.Parallel()
	from, to := startNode(t, nil, "dev", "--data-dir", t.TempDir()), startNode(t, nil, "dev", "--data-dir", t.TempDir())
	const number = 1200
	many := func(n *process.Node, queue string) {
		tasks := make([]client.NewTask, number)
		for i := range tasks {
			tasks[i] = client.NewTask{Args: client.Raw(queue, nil), Options: []client.Option{client.Queue(queue)}}
		}
		if _, err := connect(t, n).EnqueueMany(limited(t), tasks); err != nil {
			t.Fatal(err)
		}
	}
	many(to, "own")
	many(to, "own")
	parent := enqueue(t, connect(t, from), "later", "1", client.Delay(time.Hour))
	many(from, "moved")
	child := enqueue(t, connect(t, from), "later", "2", client.DependsOn(parent))
	backup := filepath.Join(t.TempDir(), "backup")
	merge := func(want string) map[string]string {
		t.Helper()
		if err := os.RemoveAll(backup); err != nil {
			t.Fatal(err)
		}
		must(t, from, "backup", "save", "--to", backup)
		code, stdout, stderr := rowlock(t, to, "backup", "import", "--from", backup, "--all", "--yes", "-o", "json")
		if code != 0 || !strings.Contains(stderr, want) {
			t.Fatalf("exit code %d, want %q: %s", code, want, stderr)
		}
		var results []struct {
			ID    string `json:"id"`
			NewID string `json:"new_id"`
		}
		if err := json.Unmarshal([]byte(stdout), &results); err != nil {
			t.Fatal(err)
		}
		ids := map[string]string{}
		for _, r := range results {
			ids[r.ID] = r.NewID
		}
		return ids
	}
	ids := merge("Imported 1202 of 1202 tasks.\n1202 tasks of these: the IDs belong to other tasks")
	if got, err := connect(t, to).Get(limited(t), ids[child]); err != nil || len(got.DependsOn) != 1 || got.DependsOn[0] != ids[parent] || ids[parent] == "" {
		t.Errorf("the child of %s, now %s, is %+v, %v", parent, ids[parent], got, err)
	}
	merge("Imported 0 of 1202 tasks; 1202 skipped (1202 task_exists)")
	enqueue(t, connect(t, from), "moved", "later")
	merge("Imported 1 of 1203 tasks; 1202 skipped (1202 task_exists)")
	for queue, want := range map[string]uint64{"own": 2 * number, "moved": number + 1} {
		if q, err := connect(t, to).Queues().Get(limited(t), queue); err != nil || q.Pending != want {
			t.Errorf("queue %s: %+v, %v, want %d tasks", queue, q, err, want)
		}
	}
	stop(t, to.Process) // a clean exit shows that the imported state is intact
}
