package raftfsm

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/store"
)

// TestReplicationWaitsForAnUnreachableFollower checks that a request to an unreachable follower does not fail until a retry can succeed,
// because each failure doubles raft's pause.
func TestReplicationWaitsForAnUnreachableFollower(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(t *testing.T, g *testCluster, leader, follower *member){
		"follower returns": func(_ *testing.T, g *testCluster, _, follower *member) { g.restart(follower) },
		"follower returns in a later term": func(t *testing.T, g *testCluster, leader, follower *member) {
			editLog(t, follower.config.DataDir, func(log *store.LogStore) {
				if err := log.SetUint64([]byte(keyTerm), leader.raft.CurrentTerm()+1); err != nil {
					t.Fatal(err)
				}
			})
			g.restart(follower)
		},
		"follower is removed": func(t *testing.T, g *testCluster, leader, follower *member) {
			if err := leader.raft.RemoveServer(follower.id, 0, 0).Error(); err != nil {
				t.Fatal(err)
			}
		},
		"leader stops": func(t *testing.T, _ *testCluster, leader, _ *member) { leader.close(t) },
	} {
		t.Run(name, simulated(func(t *testing.T) {
			g := newCluster(t, 3, nil)
			leader, follower, _ := g.roles()
			id, addr := follower.id, follower.addr
			running := time.Now()
			follower.close(t)
			send := func(previous uint64) error {
				q := &raft.AppendEntriesRequest{Term: leader.raft.CurrentTerm(), PrevLogEntry: previous}
				return leader.transport.AppendEntries(id, addr, q, &raft.AppendEntriesResponse{})
			}
			if send(0) == nil {
				t.Fatal("a heartbeat to a stopped member succeeded")
			}
			failed := make(chan struct{})
			go func() {
				if send(1) != nil {
					close(failed)
				}
			}()
			// The leader may read the follower's last responses at any time after the follower has stopped.
			late := &raft.AppendEntriesResponse{RPCHeader: raft.RPCHeader{ID: []byte(id)}}
			enough := leader.transport.failures.Load() + 12
			eventually.True(t, "several probes fail", func() bool {
				if err := leader.transport.incoming(id, &raft.AppendEntriesRequest{}, late, running); err != nil {
					t.Fatal(err)
				}
				select {
				case <-failed:
					t.Fatal("the request failed while the follower was unreachable")
				default:
				}
				return leader.transport.failures.Load() >= enough
			})
			end(t, g, leader, follower)
			wait(t, failed)
		}))
	}
}
