package worker_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/faultproxy"
	"github.com/rowlock/rowlock/worker"
)

// startFlakyProxy returns the address of a proxy that closes all connections every 20 to 120 ms. The interval grows slowly, so that the
// test also makes progress on a busy machine.
func startFlakyProxy(t *testing.T, server string) string {
	t.Helper()
	p, err := faultproxy.Start("127.0.0.1:0", server)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	go func() {
		for begin := time.Now(); ; p.Cut() {
			select {
			case <-time.After(20*time.Millisecond + rand.N(100*time.Millisecond) + time.Since(begin)/50):
			case <-t.Context().Done():
				return
			}
		}
	}()
	return p.Addr()
}

// TestFlakyNetwork checks that every task is enqueued and completed exactly once while connections keep breaking.
func TestFlakyNetwork(t *testing.T) {
	addr, err := server.Addr()
	if err != nil {
		t.Fatal(err)
	}
	c, err := client.New(client.Config{Addrs: []string{startFlakyProxy(t, addr)}, RetryFor: 5 * time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	name := fmt.Sprint("flaky-", time.Now().UnixNano()) // unique for each run of the test
	w, err := worker.New(c, worker.Config{Queues: map[string]int{name: 1}})
	if err != nil {
		t.Fatal(err)
	}
	w.HandleFunc(worker.AnyKind, func(_ context.Context, t *worker.RawTask) error { return t.SetResult(t.ID) })
	stop := start(w)
	const producers, each = 16, 50
	var mu sync.Mutex
	ids := make(map[string]bool)
	var calls sync.WaitGroup
	for g := range producers {
		calls.Go(func() {
			for i := range each {
				r, err := c.Enqueue(t.Context(), client.Raw("job", fmt.Append(nil, g, i)), client.Queue(name))
				if err != nil {
					t.Errorf("Enqueue: %v", err)
					return
				}
				mu.Lock()
				ids[r.ID] = true
				mu.Unlock()
				<-time.After(rand.N(10 * time.Millisecond))
			}
		})
	}
	calls.Wait()

	steady := connect()
	defer steady.Close()
	for id := range ids {
		task, err := steady.Wait(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		if task.State != client.Completed || string(task.Result) != fmt.Sprintf("%q", id) || task.RetryCount != 0 || task.WorkerDeaths != 0 {
			t.Errorf("task %s: %s, result %s, %d retries, %d deaths", id, task.State, task.Result, task.RetryCount, task.WorkerDeaths)
		}
	}
	stop()
	queue, err := steady.Queues().Get(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	if len(ids) != producers*each || queue.EnqueuedTotal != producers*each || queue.CompletedTotal != producers*each {
		t.Errorf("%d IDs, %d enqueued, %d completed, want %d", len(ids), queue.EnqueuedTotal, queue.CompletedTotal, producers*each)
	}
	t.Logf("the worker connected %d times, %d outcomes were refused", w.Stats().Connects, w.Stats().Refused)
}
