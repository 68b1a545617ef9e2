package raftfsm

import (
	"context"
	"os"
	"testing"

	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

// TestCheckRunningMember checks that Check finds no problems while tasks are enqueued, detects a difference between memory and the state
// file, and stops when it is cancelled.
func TestCheckRunningMember(t *testing.T) {
	c := testConfig(t, t.TempDir())
	m := startReady(t, c)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for ctx.Err() == nil {
			if _, err := m.Propose(context.Background(), enqueue("mail", 20)); err != nil {
				t.Error(err)
				return
			}
		}
	}()
	for range 5 {
		var phases []string
		r, err := m.Check(t.Context(), func(phase string) { phases = append(phases, phase) })
		if err != nil || !r.Sound() || !r.Loaded || r.NodeID != "n1" || r.LogEntries == 0 || len(phases) < 5 {
			t.Fatalf("%+v, phases %v, %v", r, phases, err)
		}
	}
	stop()
	<-ended
	left, err := os.ReadDir(store.Dir(c.DataDir).Incoming())
	if err != nil || len(left) > 0 {
		t.Errorf("leftover files: %v, %v", left, err)
	}
	if r, err := m.Check(t.Context(), func(string) {}); err != nil || !r.Sound() {
		t.Fatalf("%+v, %v", r, err)
	}
	m.replica.mu.Lock()
	_, _, err = m.replica.machine.Apply(1, task.AppendCommand(task.AppendHeader(nil, task.Header{Time: 1}), &task.OpenProducer{}), false)
	m.replica.mu.Unlock()
	if err != nil {
		t.Fatal(err)
	}
	if r, err := m.Check(t.Context(), func(string) {}); err != nil || r.Total != 1 || r.Findings[0].File != "memory" {
		t.Errorf("state changed without a log entry: got %+v, %v; want one finding in memory", r, err)
	}
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := m.Check(gone, func(string) {}); err == nil {
		t.Error("a cancelled check succeeded")
	}
}
