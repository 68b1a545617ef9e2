package raftfsm

import (
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// TestShutdownWaitsForHeartbeats checks that the log stays open until raft has finished handling a heartbeat. A heartbeat that is in
// progress when the member stops can still write the term.
func TestShutdownWaitsForHeartbeats(t *testing.T) {
	t.Parallel()
	g := newCluster(t, 3, nil)
	g.mustApply(enqueue("q", 1))
	g.converge()
	_, follower, _ := g.roles()
	m := g.members[follower]
	entered, written := make(chan struct{}), make(chan error, 1)
	var once sync.Once
	m.transport.SetHeartbeatHandler(func(rpc raft.RPC) {
		once.Do(func() {
			close(entered)
			<-m.log.stop
			select {
			case <-m.done: // the member stopped without waiting for the heartbeat
			case <-time.After(500 * time.Millisecond):
			}
			written <- m.log.LogStore.SetUint64([]byte("probe"), 1)
		})
		rpc.Respond(nil, raft.ErrRaftShutdown)
	})
	g.leader().raft.VerifyLeader() // sends heartbeats
	wait(t, entered)
	m.close(t)
	if err := <-written; err != nil {
		t.Errorf("a write during the heartbeat: %v", err)
	}
}
