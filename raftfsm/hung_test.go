package raftfsm

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/store/disk/disktest"
	"github.com/rowlock/rowlock/task"
)

// TestHungDiskStopsMember checks that a member stops if its disk hangs. raft would otherwise keep sending the leader's heartbeats and block
// the cluster (raft#503).
func TestHungDiskStopsMember(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var d testDisk
		g := newCluster(t, 3, d.configure("n1"))
		g.converge()
		hung, thaw, began := g.leader(), d.freeze(t), time.Now()
		hung.Submit([]task.Command{enqueue("q", 1)}, false, func([]task.Result, error) {})
		if wait(t, hung.fatal.done()); time.Since(began) != disk.DefaultHungAfter {
			t.Errorf("the member failed after %s, want %s", time.Since(began), disk.DefaultHungAfter)
		}
		thaw()
		if wait(t, hung.done); hung.err == nil || !strings.Contains(hung.err.Error(), "is stalled") {
			t.Fatalf("run: %v", hung.err)
		}
	})
}

// TestOnlyMemberSurvivesHungDisk checks that a single member waits for a hung disk instead of stopping, and then completes the pending
// write.
func TestOnlyMemberSurvivesHungDisk(t *testing.T) {
	suite.System(t)
	t.Parallel()
	device := disktest.New(t, 128<<20)
	c := testConfig(t, filepath.Join(device.Dir, "data"))
	c.Raft.HungDisk = time.Second
	log := logCounter{text: "the disk is stalled"}
	c.Logger = log.logger()
	m := startReady(t, c)
	thaw := device.Freeze(t)
	accepted := make(chan error, 1)
	go func() {
		_, err := m.Propose(t.Context(), enqueue("q", 1))
		accepted <- err
	}()
	eventually.True(t, "the stall is logged", func() bool { return log.n.Load() > 0 })
	thaw()
	if err := take(t, accepted); err != nil || m.enqueued("q") != 1 {
		t.Errorf("after the disk recovered: got %v and %d tasks, want no error and 1", err, m.enqueued("q"))
	}
}

// TestLeaderWithHungDiskIsReplaced checks that another member is elected long before the stalled leader's process stops, and that the old
// leader follows once its disk recovers.
func TestLeaderWithHungDiskIsReplaced(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var d testDisk
		g := newCluster(t, 3, d.configure("n1"))
		g.converge()
		hung, thaw, began := g.leader(), d.freeze(t), time.Now()
		hung.Submit([]task.Command{enqueue("q", 1)}, false, func([]task.Result, error) {})
		next := g.successor(hung)
		if took := time.Since(began); took < hangTimeout || took > stallTimeout || hung.fatal.get() != nil {
			t.Errorf("a new leader after %s, want %s to %s; the old leader has failed with %v", took, hangTimeout, stallTimeout, hung.fatal.get())
		}
		// A stalled leader also steps down, but later: this election must come from the missing heartbeats.
		err := hung.transport.AppendEntries(next.id, next.addr, &raft.AppendEntriesRequest{}, &raft.AppendEntriesResponse{})
		if !errors.Is(err, errDiskStalled) {
			t.Errorf("a heartbeat while the disk hangs: got %v, want errDiskStalled", err)
		}
		thaw()
		eventually.True(t, "the old leader follows", func() bool { return hung.raft.State() == raft.Follower && hung.Status().Follows })
	})
}
