//go:build system

package e2e

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
)

// watched holds the events that a watch delivered.
type watched struct {
	mu        sync.Mutex // guards the fields below
	positions []string   // the positions of events
	tasks     map[string]int
}

func (w *watched) count(ids []string) (missing int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, id := range ids {
		if w.tasks[id] == 0 {
			missing++
		}
	}
	return missing
}

// TestWatchSurvivesFailover runs Watch and Wait while one leader is killed and the next is frozen. The watch must deliver every task
// exactly once, and Wait must return.
func TestWatchSurvivesFailover(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	api := c.connect()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, _, position, err := api.PageAt(limited(t), client.Query{Queue: "seen"})
	if err != nil {
		t.Fatal(err)
	}
	seen := &watched{tasks: map[string]int{}}
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() {
		for e, err := range api.Watch(ctx, client.WatchQuery{Queue: "seen", After: position}) {
			if err != nil {
				if ctx.Err() == nil {
					t.Errorf("the watch ended: %v", err)
				}
				return
			}
			seen.mu.Lock()
			seen.positions = append(seen.positions, e.Position)
			if e.From == "" {
				seen.tasks[e.TaskID]++
			}
			seen.mu.Unlock()
		}
	})
	waited := make(chan error, 1)
	last, err := api.Enqueue(limited(t), client.Raw("k", nil), client.Queue("waited"))
	if err != nil {
		t.Fatal(err)
	}
	wg.Go(func() {
		task, err := api.Wait(ctx, last.ID)
		if err == nil && task.State != client.Cancelled {
			err = fmt.Errorf("it is %s", task.State)
		}
		waited <- err
	})
	var ids []string
	enqueue := func(n int) {
		for range n {
			r, err := api.Enqueue(limited(t), client.Raw("k", nil), client.Queue("seen"))
			if err != nil {
				t.Fatal(err)
			}
			ids = append(ids, r.ID)
		}
	}
	for round := range 2 {
		enqueue(50)
		lead := c.leader(round)
		if round == 0 {
			kill(t, c.Node(lead).Process)
		} else { // a frozen leader keeps its connections open
			signal(t, c.Node(lead).Process, syscall.SIGSTOP)
		}
		enqueue(50)
		cluster.Eventually(t, "the watch delivers the new tasks", func(context.Context) (bool, error) {
			missing := seen.count(ids)
			return missing == 0, fmt.Errorf("%d of %d tasks were not delivered", missing, len(ids))
		})
		if round == 0 {
			c.start(lead)
		} else {
			signal(t, c.Node(lead).Process, syscall.SIGCONT)
		}
		c.voters((lead+1)%3, 3)
	}
	if _, err := api.Cancel(limited(t), last.ID); err != nil {
		t.Fatal(err)
	}
	select {
	case err := <-waited:
		if err != nil {
			t.Errorf("the waiter: %v", err)
		}
	case <-limited(t).Done():
		t.Error("Wait did not return")
	}
	seen.mu.Lock()
	defer seen.mu.Unlock()
	for id, n := range seen.tasks {
		if n != 1 {
			t.Errorf("task %s was delivered %d times", id, n)
		}
	}
	if sorted := slices.Clone(seen.positions); len(slices.Compact(sorted)) != len(seen.positions) {
		t.Error("a position came twice")
	}
}
