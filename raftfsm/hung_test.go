package raftfsm

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/store/disk/disktest"
)

// TestHungDiskStopsMember checks that a member stops if its disk hangs. raft would otherwise keep sending the leader's heartbeats and block
// the cluster (raft#503).
func TestHungDiskStopsMember(t *testing.T) {
	t.Parallel() // the test mostly waits
	disk := disktest.New(t, 128<<20)
	g := newCluster(t, 3, func(c *Config) {
		if c.NodeID == "n1" {
			c.DataDir = filepath.Join(disk.Dir, "data")
			c.Raft.HungDisk = 10 * time.Second // a busy disk can be slow even before it is frozen
		}
	})
	hung := g.members[0]
	thaw := disk.Freeze(t)
	go func() { _, _ = g.leader().Propose(t.Context(), enqueue("q", 1)) }()
	wait(t, hung.fatal.done())
	thaw()
	wait(t, hung.done)
	if hung.err == nil || !strings.Contains(hung.err.Error(), "is stalled") {
		t.Fatalf("run: %v", hung.err)
	}
}

// TestOnlyMemberSurvivesHungDisk checks that a single member waits for a hung disk instead of stopping, and then completes the pending
// write.
func TestOnlyMemberSurvivesHungDisk(t *testing.T) {
	t.Parallel()
	disk := disktest.New(t, 128<<20)
	c := testConfig(t, filepath.Join(disk.Dir, "data"))
	c.Raft.HungDisk = time.Second
	log := logCounter{text: "the disk is stalled"}
	c.Logger = log.logger()
	m := startReady(t, c)
	thaw := disk.Freeze(t)
	accepted := make(chan error, 1)
	go func() {
		_, err := m.Propose(t.Context(), enqueue("q", 1))
		accepted <- err
	}()
	eventually(t, "the stall is logged", func() bool { return log.n.Load() > 0 })
	thaw()
	if err := take(t, accepted); err != nil || m.enqueued("q") != 1 {
		t.Errorf("after the disk recovered: got %v and %d tasks, want no error and 1", err, m.enqueued("q"))
	}
}

// TestLeaderWithHungDiskIsReplaced checks that another member is elected long before the stalled leader's process stops, and that the old
// leader follows once its disk recovers.
func TestLeaderWithHungDiskIsReplaced(t *testing.T) {
	t.Parallel() // the test mostly waits
	disk := disktest.New(t, 128<<20)
	g := newCluster(t, 3, func(c *Config) {
		electionTimers(c)
		if c.NodeID == "n1" {
			c.DataDir = filepath.Join(disk.Dir, "data")
			c.Raft.HungDisk = 2 * testTimeout
		}
	})
	hung := g.members[0]
	eventually(t, "the member on the test disk leads", func() bool {
		l := g.leader()
		return l == hung || l.raft.LeadershipTransferToServer(identity.ServerID(hung.identity), raft.ServerAddress(hung.network.Addr().String())).Error() == nil && g.leader() == hung
	})
	thaw := disk.Freeze(t)
	go func() { _, _ = hung.Propose(t.Context(), enqueue("q", 1)) }()
	eventually(t, "another member leads", func() bool {
		for _, m := range g.members[1:] {
			if m.leadership.serving() {
				return true
			}
		}
		return false
	})
	select {
	case <-hung.done:
		t.Error("the old leader stopped before the election")
	default:
	}
	// A stalled leader also steps down, but much later: this election must come from the missing heartbeats.
	other := g.members[1]
	err := hung.transport.AppendEntries(identity.ServerID(other.identity), raft.ServerAddress(other.network.Addr().String()),
		&raft.AppendEntriesRequest{}, &raft.AppendEntriesResponse{})
	if !errors.Is(err, errDiskStalled) {
		t.Errorf("a heartbeat while the disk hangs: got %v, want errDiskStalled", err)
	}
	thaw()
	eventually(t, "the old leader follows", func() bool { return hung.raft.State() == raft.Follower && hung.Status().Follows })
}
