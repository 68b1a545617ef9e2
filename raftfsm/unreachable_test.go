package raftfsm

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/store"
)

// TestReplicationWaitsForAnUnreachableFollower checks that a request to an unreachable follower does not fail until a retry can succeed,
// because each failure doubles raft's pause.
func TestReplicationWaitsForAnUnreachableFollower(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(t *testing.T, g *testCluster, leader *member, follower int){
		"follower returns": func(_ *testing.T, g *testCluster, _ *member, follower int) { g.restart(follower) },
		"follower returns in a later term": func(t *testing.T, g *testCluster, leader *member, follower int) {
			editLog(t, g.configs[follower].DataDir, func(log *store.LogStore) {
				if err := log.SetUint64([]byte("CurrentTerm"), leader.raft.CurrentTerm()+1); err != nil {
					t.Fatal(err)
				}
			})
			g.restart(follower)
		},
		"follower is removed": func(t *testing.T, g *testCluster, leader *member, follower int) {
			if err := leader.raft.RemoveServer(identity.ServerID(g.members[follower].identity), 0, 0).Error(); err != nil {
				t.Fatal(err)
			}
		},
		"leader stops": func(t *testing.T, _ *testCluster, leader *member, _ int) { leader.close(t) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := newCluster(t, 3, nil)
			l, f, _ := g.roles()
			leader, follower := g.members[l], g.members[f]
			id, addr := identity.ServerID(follower.identity), raft.ServerAddress(follower.network.Addr().String())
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
			eventually(t, "several probes fail", func() bool {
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
			end(t, g, leader, f)
			wait(t, failed)
		})
	}
}
