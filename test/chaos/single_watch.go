package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/history"
)

const (
	// silence is how long a stream of events may say nothing, not even that nothing happens, before another member is asked.
	silence = 2500 * time.Millisecond
	// catchUpTime is how long the events may take to tell what the tasks have come to.
	catchUpTime = time.Minute
)

// follower watches the tasks through one member after the other, and goes on at each where the last one ended.
type follower struct {
	*caller
	position string

	mu     sync.Mutex                      // guards what follows
	states map[string]rowlockv1.Task_State // that the events have told
}

// follow watches until the context ends.
func (f *follower) follow(ctx context.Context) {
	for lost := 0; ctx.Err() == nil; f.at = (f.at + 1) % size {
		err := f.listen(ctx)
		switch {
		case reason(err) != "position_lost":
			lost = 0
		case lost < 2*size: // another member may know it
			lost++
		default: // all members have begun anew since: nobody can tell what is missing
			lost, f.position = 0, ""
			f.mu.Lock()
			clear(f.states)
			f.mu.Unlock()
			f.tally.add("watches that had to begin anew")
		}
		pause(ctx, askPause)
	}
}

// listen watches through one member until that fails or says nothing.
func (f *follower) listen(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	alive := time.AfterFunc(silence, cancel)
	defer alive.Stop()
	stream, err := rowlockv1.NewWatchServiceClient(f.cluster.conns[f.at]).Watch(ctx, &rowlockv1.WatchRequest{
		Queue: singleQueue, After: f.position, HeartbeatSeconds: 1,
	})
	if err != nil {
		return err
	}
	for {
		news, err := stream.Recv()
		if err != nil {
			return err
		}
		alive.Reset(silence)
		for _, e := range news.GetEvents() {
			if err := f.see(e); err != nil {
				f.breach(err)
				return err
			}
		}
		f.position = news.GetPosition()
	}
}

// see notes an event, which must begin where the task's last one ended: else one was missed, or told twice.
func (f *follower) see(e *rowlockv1.Event) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if last, ok := f.states[e.GetTaskId()]; ok && last != e.GetFromState() {
		return fmt.Errorf("watching through %s: task %s went from %s to %s at %s, and the event before said that it was %s",
			name(f.at), e.GetTaskId(), e.GetFromState(), e.GetToState(), e.GetPosition(), last)
	}
	f.states[e.GetTaskId()] = e.GetToState()
	return nil
}

// caughtUp waits until the events have told what the tasks were found to be when nothing happened any more.
func (f *follower) caughtUp(ctx context.Context, found map[string]history.State) error {
	var last error
	err := until(ctx, catchUpTime, func(context.Context) bool {
		last = f.differs(found)
		return last == nil
	})
	return errors.Join(last, err)
}

// differs is an error if a task is something else than its events tell.
func (f *follower) differs(found map[string]history.State) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for id, state := range f.states {
		got, want := stateOf(state), found[id]
		if want == history.Absent && (got == history.Completed || got == history.Cancelled || state == rowlockv1.Task_unspecified) {
			continue // it was deleted, which events tell of tasks that haven't finished
		}
		if got != want {
			return fmt.Errorf("by its events task %s is %s, and it is %s", id, got, want)
		}
	}
	return nil
}
