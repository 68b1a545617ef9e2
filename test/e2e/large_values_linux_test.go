//go:build system

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

// largeCount values of the largest size do not fit in containerMemory, so an operation that holds them all at once is killed.
const largeCount = containerMemory>>20 + 8

var largestValue = bytes.Repeat([]byte("0123456789abcdef"), 1<<16)

// largeValues is a server in a container, and the tasks that the operations of TestLargestValues pass on to each other.
type largeValues struct {
	owner   *testing.T // owns the server
	servers *cluster.Cluster
	client  *client.Client
	backups string
	ids     []string // of the tasks that were enqueued last
	batch   string
}

// TestLargestValues runs every operation that touches many tasks on values of the largest size, under a hard memory cap. The operations
// share one server, and each continues with the tasks of the one before it.
func TestLargestValues(t *testing.T) {
	t.Parallel()
	l := &largeValues{owner: t, servers: cluster.ForTest(t, binary, 1), backups: t.TempDir()}
	l.servers.Customize = func(_ int, cmd *cluster.Command) { contain(t, cmd) }
	l.start(t)
	l.client = dial(t, l.servers.Addrs()...)
	for _, op := range []struct {
		name string
		run  func(t *testing.T)
		long bool // needs a set of tasks of its own, or repeats the work of another operation
	}{
		{name: "enqueue", run: func(t *testing.T) { l.enqueue(t, "first") }},
		{name: "read live tasks", run: func(t *testing.T) { l.read(t, "first", client.Pending) }},
		{name: "export live tasks", run: func(t *testing.T) { l.export(t, client.Pending) }, long: true},
		{name: "HTTP lease", run: func(t *testing.T) { l.leaseOverHTTP(t, "lease", 1) }},
		{name: "HTTP exchange of many workers", run: func(t *testing.T) { l.leaseOverHTTP(t, "exchange", 64) }},
		{name: "streams of many workers", run: func(t *testing.T) { l.stream(t, 40) }},
		{name: "full backup", run: func(t *testing.T) { l.run(t, "backup", "save", "--to", l.backups) }},
		{name: "cancel in one entry, and replay it", run: l.cancelAndCrash},
		{name: "point-in-time restore", run: l.restore},
		{name: "read finished tasks", run: func(t *testing.T) { l.read(t, "first", client.Cancelled) }},
		{name: "export finished tasks", run: func(t *testing.T) { l.export(t, client.Cancelled) }},
		{name: "delete finished tasks", run: func(t *testing.T) { l.bulk(t, "delete", "first", "--state", "cancelled") }},
		{name: "schedule ticks and expiry", run: l.expire},
		{name: "bulk retry", run: func(t *testing.T) { l.bulk(t, "retry", "expiring") }},
		{name: "bulk cancel", run: func(t *testing.T) { l.bulk(t, "cancel", "expiring") }},
		{name: "batch cancel", run: l.cancelBatch},
		{name: "stream, steps and results", run: l.work, long: true},
		{name: "batch results", run: l.batchResults, long: true},
		{name: "backup extract", run: l.extract, long: true},
		{name: "purge of every other task", run: l.purge, long: true},
		{name: "child cancel", run: l.cancelChildren, long: true},
		{name: "dependent cancel", run: l.cancelDependents, long: true},
		{name: "newest of many queues", run: l.listManyQueues, long: true},
		{name: "backfill", run: l.backfill, long: true},
		{name: "check", run: func(t *testing.T) { l.run(t, "check") }},
	} {
		if op.long && !suite.Long() {
			continue
		}
		if !t.Run(op.name, op.run) || t.Failed() {
			return
		}
	}
	stop(t, l.node().Process)
}

func (l *largeValues) node() *process.Node { return l.servers.Node(0) }

func (l *largeValues) start(t *testing.T) {
	t.Helper()
	noError(t, l.servers.Start(t.Context()))
	watchMemory(l.owner, l.node().Process)
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantAll(t *testing.T, what string, got int) {
	t.Helper()
	if got != largeCount {
		t.Fatalf("%s: got %d, want %d", what, got, largeCount)
	}
}

func (l *largeValues) run(t *testing.T, args ...string) string {
	t.Helper()
	return mustContained(t, l.node().API, args...)
}

func (l *largeValues) enqueue(t *testing.T, queue string, options ...client.Option) {
	t.Helper()
	l.ids = nil
	for range largeCount {
		l.ids = append(l.ids, enqueue(t, l.client, queue, string(largestValue), options...))
	}
}

// await waits until a count of the queue has reached largeCount. Only a lack of progress is a failure, because the machine may be busy.
func (l *largeValues) await(t *testing.T, queue string, count func(*client.QueueInfo) uint64) {
	t.Helper()
	for reached := uint64(0); reached < largeCount; {
		cluster.Eventually(t, "more tasks of "+queue+" have changed", func(ctx context.Context) (bool, error) {
			q, err := l.client.Queues().Get(ctx, queue)
			if err != nil {
				return false, err
			}
			before := reached
			reached = max(reached, count(q))
			return reached > before, fmt.Errorf("got %d, want %d", reached, largeCount)
		})
	}
}

func cancelledTotal(q *client.QueueInfo) uint64 { return q.CancelledTotal }

// list checks that a query returns all tasks, with their payloads unless it omits them.
func (l *largeValues) list(t *testing.T, q client.Query) {
	t.Helper()
	n := 0
	q.PageSize = 1000
	for task, err := range l.client.List(limited(t), q) {
		noError(t, err)
		if n++; !q.OmitPayload && !bytes.Equal(task.Payload, largestValue) {
			t.Fatalf("task %s has a wrong payload of %d bytes", task.ID, len(task.Payload))
		}
	}
	wantAll(t, fmt.Sprintf("tasks of %+v", q), n)
}

// read lists and searches the tasks of a queue.
func (l *largeValues) read(t *testing.T, queue string, state client.State) {
	states := []client.State{state}
	l.list(t, client.Query{Queue: queue, States: states, OmitPayload: true})
	l.list(t, client.Query{Queue: queue, States: states, NewestFirst: true})
	l.list(t, client.Query{Queue: queue, States: states, Where: "payload_bytes > 0"})
	wantAll(t, "search results", strings.Count(l.run(t, "task", "search", "abcdef", "--queue", queue, "--all"), " "+string(state)+" "))
}

func (l *largeValues) export(t *testing.T, state client.State) {
	file := filepath.Join(t.TempDir(), "tasks.jsonl")
	l.run(t, "task", "export", "--queue", "first", "--state", string(state), "--to", file)
	wantAll(t, "exported tasks", countLines(t, file))
}

func countLines(t *testing.T, path string) int {
	t.Helper()
	text, err := os.ReadFile(path)
	noError(t, err)
	return bytes.Count(text, []byte("\n"))
}

func (l *largeValues) post(ctx context.Context, path, body string, response any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+l.node().HTTP+"/v1/"+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("POST %s: got status %d, want 200", path, res.StatusCode)
	}
	return json.NewDecoder(res.Body).Decode(response)
}

// leaseOverHTTP has each of some workers ask for all tasks, at the same time. It returns the tasks by closing the sessions.
func (l *largeValues) leaseOverHTTP(t *testing.T, verb string, workers int) {
	sessions := make([]struct {
		ID string `json:"session_id"`
	}, workers)
	for i := range sessions {
		noError(t, l.post(limited(t), "sessions", `{"worker": {"worker_id": "http", "queues": [{"queue": "first"}]}}`, &sessions[i]))
	}
	var leasing sync.WaitGroup
	for _, s := range sessions {
		leasing.Go(func() {
			var leased struct{ Tasks []struct{ Payload []byte } }
			err := l.post(limited(t), "sessions/"+s.ID+":"+verb, `{"max_tasks": 1000}`, &leased)
			if err != nil || len(leased.Tasks) == 0 || !bytes.Equal(leased.Tasks[0].Payload, largestValue) {
				t.Errorf("got %d tasks and error %v, want some with their payloads", len(leased.Tasks), err)
			}
		})
	}
	leasing.Wait()
	for _, s := range sessions {
		noError(t, l.post(limited(t), "sessions/"+s.ID+":close", "{}", new(any)))
	}
}

// stream connects workers that together hold all tasks, and returns the tasks by snoozing them.
func (l *largeValues) stream(t *testing.T, workers int) {
	noError(t, l.client.Queues().Pause(limited(t), "first"))
	var received atomic.Int64
	done := make(chan struct{})
	finish := sync.OnceFunc(func() { close(done) })
	defer finish()
	for range workers {
		l.runWorker(t, "first", func(_ context.Context, task *worker.RawTask) error {
			if bytes.Equal(task.Payload, largestValue) {
				received.Add(1)
			}
			<-done
			return worker.Snooze(0)
		})
	}
	noError(t, l.client.Queues().Resume(limited(t), "first"))
	cluster.Eventually(t, "the workers have all tasks", func(context.Context) (bool, error) {
		return received.Load() >= largeCount, fmt.Errorf("they have %d", received.Load())
	})
	noError(t, l.client.Queues().Pause(limited(t), "first"))
	finish()
	l.await(t, "first", func(q *client.QueueInfo) uint64 { return q.Pending })
}

// cancelAndCrash cancels all tasks with one command, which no feature level splits, and kills the server before its checkpoint is done.
func (l *largeValues) cancelAndCrash(t *testing.T) {
	_, err := l.client.Cancel(limited(t), l.ids...)
	noError(t, err)
	kill(t, l.node().Process)
	l.start(t)
	l.await(t, "first", cancelledTotal)
}

func (l *largeValues) restore(t *testing.T) {
	index := appliedIndex(t, l.node())
	l.run(t, "backup", "log", "--to", l.backups)
	checkRestoredCancellation(t, l.backups, index)
}

// checkRestoredCancellation restores a point in time under the cap, and checks that all tasks of the queue "first" are cancelled.
func checkRestoredCancellation(t *testing.T, backups, index string) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "restored")
	mustContained(t, "", "backup", "restore", "--from", backups, "--to-index", index, "--data-dir", dir, "--yes")
	restored := largeValues{client: connect(t, serve(t, dir, nil))}
	restored.list(t, client.Query{Queue: "first", States: []client.State{client.Cancelled}})
}

func (l *largeValues) bulk(t *testing.T, action, queue string, flags ...string) {
	var op struct{ Changed int }
	output := l.run(t, append([]string{"task", action, "--queue", queue, "--yes", "-o", "json"}, flags...)...)
	noError(t, json.Unmarshal([]byte(output), &op))
	wantAll(t, "changed tasks", op.Changed)
}

func (l *largeValues) putSchedule(t *testing.T, queue string, options ...client.Option) {
	t.Helper()
	_, err := l.client.Schedules().Put(limited(t), queue, "@hourly", client.Raw("", largestValue), client.StartPaused(),
		client.OnOverlap(client.OverlapAllow), client.TaskOptions(append(options, client.Queue(queue))...))
	noError(t, err)
}

// expire stops the server until all tasks are overdue, so that their timers fire together.
func (l *largeValues) expire(t *testing.T) {
	const ttl = 2 * time.Second
	l.putSchedule(t, "expiring", client.TTL(ttl))
	for range largeCount {
		_, err := l.client.Schedules().Trigger(limited(t), "expiring")
		noError(t, err)
	}
	signal(t, l.node().Process, syscall.SIGSTOP)
	time.Sleep(ttl) // fixed wait: simulates an outage
	signal(t, l.node().Process, syscall.SIGCONT)
	l.await(t, "expiring", func(q *client.QueueInfo) uint64 { return q.DeadLetter })
}

func (l *largeValues) enqueueBatch(t *testing.T, queue string) {
	t.Helper()
	b, err := l.client.Batches().Create(limited(t), client.NewBatch{})
	noError(t, err)
	l.batch = b.ID
	l.enqueue(t, queue, client.InBatch(b.ID))
}

// cancelBatch also follows the cancellation with a watch.
func (l *largeValues) cancelBatch(t *testing.T) {
	l.enqueueBatch(t, "batch")
	_, position, err := l.client.GetAt(limited(t), l.ids[0])
	noError(t, err)
	_, err = l.client.Batches().Cancel(limited(t), l.batch)
	noError(t, err)
	seen := 0
	cancellations := client.WatchQuery{Queue: "batch", States: []client.State{client.Cancelled}, After: position}
	for _, err := range l.client.Watch(limited(t), cancellations) {
		if noError(t, err); seen == largeCount-1 {
			return
		}
		seen++
	}
}

// runWorker runs a worker with capacity for all tasks until the test ends.
func (l *largeValues) runWorker(t *testing.T, queue string, handler worker.HandlerFunc) {
	t.Helper()
	config := worker.Config{Queues: map[string]int{queue: 1}, Concurrency: largeCount, Logger: slog.New(slog.DiscardHandler)}
	w, err := worker.New(l.client, config)
	noError(t, err)
	w.HandleFunc("", handler)
	var running sync.WaitGroup
	running.Go(func() { w.Run(t.Context()) })
	t.Cleanup(running.Wait)
}

// work gives each task a step value and a result of the largest size. The sleep makes the task read its journal in a second lease.
func (l *largeValues) work(t *testing.T) {
	l.enqueueBatch(t, "work")
	l.runWorker(t, "work", func(ctx context.Context, task *worker.RawTask) error {
		value, err := steps.Run(ctx, "copy", func(context.Context) (string, error) { return string(task.Payload[2:]), nil })
		if err != nil {
			return err
		}
		if err := steps.Sleep(ctx, "sleep", 2*time.Second); err != nil {
			return err
		}
		return task.SetResult([]byte("01" + value))
	})
	l.await(t, "work", func(q *client.QueueInfo) uint64 { return q.CompletedTotal })
}

func (l *largeValues) batchResults(t *testing.T) {
	n := 0
	completed := client.Query{BatchID: l.batch, States: []client.State{client.Completed}, PageSize: 1000}
	for task, err := range l.client.List(limited(t), completed) {
		if noError(t, err); bytes.Equal(task.Result, largestValue) {
			n++
		}
	}
	wantAll(t, "results", n)
}

func (l *largeValues) extract(t *testing.T) {
	backups, file := t.TempDir(), filepath.Join(t.TempDir(), "tasks.jsonl")
	l.run(t, "backup", "save", "--to", backups)
	l.run(t, "backup", "extract", "--from", backups, "--queue", "work", "--state", "completed", "--to", file)
	wantAll(t, "extracted tasks", countLines(t, file))
}

// purge deletes payloads whose neighbors in the state file remain, and have to be rewritten.
func (l *largeValues) purge(t *testing.T) {
	for range largeCount {
		enqueue(t, l.client, "purged", string(largestValue))
		enqueue(t, l.client, "kept", string(largestValue))
	}
	_, err := l.client.Queues().Purge(limited(t), "purged")
	noError(t, err)
	l.await(t, "purged", func(q *client.QueueInfo) uint64 { return largeCount - q.Pending })
	l.list(t, client.Query{Queue: "kept"})
}

func (l *largeValues) cancelChildren(t *testing.T) {
	parent := enqueue(t, l.client, "parents", "")
	l.runWorker(t, "parents", func(ctx context.Context, _ *worker.RawTask) error {
		for i := range largeCount {
			if _, err := steps.Spawn[any](ctx, fmt.Sprint("child", i), client.Raw("", largestValue), client.Queue("children")); err != nil {
				return err
			}
		}
		return steps.Sleep(ctx, "sleep", time.Hour)
	})
	l.await(t, "children", func(q *client.QueueInfo) uint64 { return q.Pending })
	_, err := l.client.Cancel(limited(t), parent)
	noError(t, err)
	l.await(t, "children", cancelledTotal)
}

func (l *largeValues) cancelDependents(t *testing.T) {
	parent := enqueue(t, l.client, "roots", "")
	l.enqueue(t, "dependents", client.DependsOn(parent), client.CancelOnParentFailure())
	_, err := l.client.Cancel(limited(t), parent)
	noError(t, err)
	l.await(t, "dependents", cancelledTotal)
}

// listManyQueues merges histories whose newest tasks do not fit in memory together.
func (l *largeValues) listManyQueues(t *testing.T) {
	var ids []string
	for i := range largeCount {
		ids = append(ids, enqueue(t, l.client, fmt.Sprint("many", i), string(largestValue)))
	}
	_, err := l.client.Cancel(limited(t), ids...)
	noError(t, err)
	tasks, _, err := l.client.Page(limited(t), client.Query{States: []client.State{client.Cancelled}, NewestFirst: true, OmitPayload: true})
	if noError(t, err); len(tasks) == 0 || !slices.Contains(ids, tasks[0].ID) {
		t.Errorf("got %d tasks, want a page that starts with one of %v", len(tasks), ids)
	}
}

// backfill is refused for a range that does not fit in memory, and succeeds in shorter ranges.
func (l *largeValues) backfill(t *testing.T) {
	const hours = 4
	l.putSchedule(t, "backfilled")
	from := time.Now().Truncate(time.Hour).Add(-2*largeCount*time.Hour + time.Minute)
	all := client.Backfill{From: from, To: from.Add(largeCount * time.Hour), MaxTicks: largeCount}
	if _, err := l.client.Schedules().Backfill(limited(t), "backfilled", all); err == nil || !strings.Contains(err.Error(), "range") {
		t.Fatalf("got error %v, want the advice to use a shorter range", err)
	}
	for ; from.Before(all.To); from = from.Add(hours * time.Hour) {
		_, err := l.client.Schedules().Backfill(limited(t), "backfilled", client.Backfill{From: from, To: from.Add(hours * time.Hour)})
		noError(t, err)
	}
	l.await(t, "backfilled", func(q *client.QueueInfo) uint64 { return q.Pending })
}
