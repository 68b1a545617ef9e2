package chaos

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/linearizability/history"
)

const (
	// idleTimeout is how long a watch may deliver neither events nor heartbeats before it moves to another member.
	idleTimeout = 2500 * time.Millisecond
	// catchUpTimeout limits the wait for the events to reach the tasks' final states.
	catchUpTimeout = time.Minute
)

// watcher watches the tasks through one member after another, resuming from its last position.
type watcher struct {
	*caller
	position string

	mu     sync.Mutex                      // guards states
	states map[string]rowlockv1.Task_State // each task's state according to its last event
}

// follow watches until ctx is done.
func (f *watcher) follow(ctx context.Context) {
	for lost := 0; ctx.Err() == nil; f.at = (f.at + 1) % size {
		err := f.listen(ctx)
		switch {
		case reason(err) != "position_lost":
			lost = 0
		case lost < 2*size: // another member may still have the position
			lost++
		default: // all members have restarted, so the missed events are gone
			lost, f.position = 0, ""
			f.mu.Lock()
			clear(f.states)
			f.mu.Unlock()
			f.tally.add("watches that had to restart")
		}
		pause(ctx, f.scaled(queryPause))
	}
}

// listen watches through one member until the stream fails or falls silent.
func (f *watcher) listen(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	alive := time.AfterFunc(f.scaled(idleTimeout), cancel)
	defer alive.Stop()
	stream, err := rowlockv1.NewWatchServiceClient(f.cluster.conns[f.at]).Watch(ctx, &rowlockv1.WatchRequest{
		Queue: singleQueue, After: f.position, HeartbeatSeconds: f.scaled(time.Second).Seconds(),
	})
	if err != nil {
		return err
	}
	for {
		news, err := stream.Recv()
		if err != nil {
			return err
		}
		alive.Reset(f.scaled(idleTimeout))
		for _, e := range news.GetEvents() {
			if err := f.see(e); err != nil {
				f.violation(err)
				return err
			}
		}
		f.position = news.GetPosition()
	}
}

// see records an event. Its from-state must equal the to-state of the task's previous event; otherwise an event was missed or duplicated.
func (f *watcher) see(e *rowlockv1.Event) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if last, ok := f.states[e.GetTaskId()]; ok && last != e.GetFromState() {
		return fmt.Errorf("watching through %s: task %s went from %s to %s at %s, and the event before said that it was %s",
			name(f.at), e.GetTaskId(), e.GetFromState(), e.GetToState(), e.GetPosition(), last)
	}
	f.states[e.GetTaskId()] = e.GetToState()
	return nil
}

// caughtUp waits until the events agree with found, the tasks' states after the load stopped.
func (f *watcher) caughtUp(ctx context.Context, found map[string]history.State) error {
	return within(ctx, catchUpTimeout, "deliver the last events", func(context.Context) error { return f.differs(found) })
}

// differs returns an error if a task's state in found differs from that of its last event.
func (f *watcher) differs(found map[string]history.State) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for id, state := range f.states {
		got, want := stateOf(state), found[id]
		if want == history.Absent && (got == history.Completed || got == history.Cancelled || state == rowlockv1.Task_unspecified) {
			continue // the task was deleted, which produces an event only for unfinished tasks
		}
		if got != want {
			return fmt.Errorf("by its events task %s is %s, and it is %s", id, got, want)
		}
	}
	return nil
}
