package raftfsm

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// TestShutdownWaitsForHeartbeats checks that the log stays open until raft has finished handling a heartbeat. A heartbeat that is in
// progress when the member stops can still write the term.
func TestShutdownWaitsForHeartbeats(t *testing.T) {
	t.Parallel()
	m, tr := startEmpty(t, nil), sender(t, "test") // in real time, because the shutdown waits for a mutex
	heartbeat := func() error {
		return tr.AppendEntries(m.id, m.addr, &raft.AppendEntriesRequest{RPCHeader: tr.header(), Term: 1}, &raft.AppendEntriesResponse{})
	}
	if err := heartbeat(); err != nil { // the next one is of the member's term, and bypasses raft's queue
		t.Fatal(err)
	}
	entered, written := make(chan struct{}), make(chan error, 1)
	m.transport.SetHeartbeatHandler(func(rpc raft.RPC) {
		close(entered)
		<-m.log.stop
		select {
		case <-m.done: // the member stopped without waiting for the heartbeat
		case <-time.After(500 * time.Millisecond):
		}
		written <- m.log.LogStore.SetUint64([]byte("probe"), 1)
		rpc.Respond(nil, raft.ErrRaftShutdown)
	})
	go heartbeat() // the handler fails it
	wait(t, entered)
	m.close(t)
	if err := <-written; err != nil {
		t.Errorf("a write during the heartbeat: %v", err)
	}
}
