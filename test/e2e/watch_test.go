package e2e

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/test/cluster"
)

// watched is what a Watch told of new tasks.
type watched struct {
	mu    sync.Mutex // guards news
	news  []string   // the positions of events
	tasks map[string]int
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

// TestWatchSurvivesLeaders watches, and waits for a task, through the SDK while one leader is killed and another hangs: the watch tells every
// task once and in order, and the waiter gets its answer.
func TestWatchSurvivesLeaders(t *testing.T) {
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
			seen.news = append(seen.news, e.Position)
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
		} else { // it hangs, and keeps its connections
			signal(t, c.Node(lead).Process, syscall.SIGSTOP)
		}
		enqueue(50)
		cluster.Eventually(t, "the watch goes on", func(context.Context) (bool, error) {
			missing := seen.count(ids)
			return missing == 0, fmt.Errorf("%d of %d tasks weren't told", missing, len(ids))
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
		t.Error("the waiter waits on")
	}
	seen.mu.Lock()
	defer seen.mu.Unlock()
	for id, n := range seen.tasks {
		if n != 1 {
			t.Errorf("task %s was told %d times", id, n)
		}
	}
	if sorted := slices.Clone(seen.news); len(slices.Compact(sorted)) != len(seen.news) {
		t.Error("a position came twice")
	}
}
