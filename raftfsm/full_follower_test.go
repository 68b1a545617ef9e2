package raftfsm

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/store/disk/disktest"
	"github.com/rowlock/rowlock/task"
)

// TestFollowerRecoversFromFullDisk checks that a follower resumes replication when space is freed, so that the cluster again tolerates the
// loss of another member.
func TestFollowerRecoversFromFullDisk(t *testing.T) {
	suite.System(t)
	dir, _ := disktest.Small(t, 64<<20)
	simulate(t, func(t *testing.T) {
		refused := &logCounter{text: "failed to append to logs"}
		g := newCluster(t, 3, func(c *Config) {
			if c.NodeID == "n3" {
				c.LogKind = store.LogBolt // the WAL has spare space for many entries even on a full disk
				c.DataDir, c.Logger = filepath.Join(dir, "data"), refused.logger()
			}
		})
		full := g.members[2]
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var load sync.WaitGroup
		for range 4 { // keep several requests in flight
			load.Go(func() {
				for ctx.Err() == nil {
					_, _ = g.leader().Propose(ctx, &task.Tick{}) // only the load matters
					time.Sleep(50 * time.Millisecond)
				}
			})
		}
		for range 8 { // repeat, because a hang depends on timing
			before := refused.n.Load()
			remove := fillDisk(t, dir, 0)
			eventually.True(t, "the follower rejects entries", func() bool { return refused.n.Load() > before })
			remove()
			now := g.leader().raft.LastIndex()
			eventually.True(t, "the follower catches up", func() bool { return full.raft.LastIndex() >= now })
		}
		cancel()
		load.Wait()
		g.converge()
		g.members[1].close(t)
		g.mustApply(enqueue("q", 1))
	})
}

// TestUnwrittenConfigurationStopsLeader checks that a leader stops if it has no space for a configuration entry, because raft would count
// votes by that configuration. After a restart, it must have the cluster's configuration.
func TestUnwrittenConfigurationStopsLeader(t *testing.T) {
	suite.System(t)
	dir, _ := disktest.Small(t, 64<<20)
	simulate(t, func(t *testing.T) {
		g := newCluster(t, 3, func(c *Config) {
			if c.NodeID == "n1" {
				c.DataDir, c.Logger = filepath.Join(dir, "data"), slog.New(slog.DiscardHandler) // logs would repeat the large address
			}
		})
		full := g.members[0]
		remove := fillDisk(t, dir, 4<<20)
		large := raft.ServerAddress(strings.Repeat("x", 8<<20)) // small entries still fit on the disk, so the member remains the leader
		if full.raft.AddNonvoter("large", large, 0, testTimeout).Error() == nil {
			t.Fatal("the configuration entry fit on the disk")
		}
		if wait(t, full.done); !errors.Is(full.err, ErrRestart) {
			t.Fatalf("run: %v", full.err)
		}
		remove()
		wait(t, g.restart(full).Ready())
		g.mustApply(enqueue("q", 1))
		g.converge()
		if n := len(g.members[0].servers()); n != 3 {
			t.Errorf("got %d members, want 3", n)
		}
	})
}

// TestAppendAfterTruncationWaitsForSpace checks that an append has no timeout after the end of the log was deleted, because raft cannot
// undo the deletion.
func TestAppendAfterTruncationWaitsForSpace(t *testing.T) {
	entry := func(i uint64) *raft.Log { return &raft.Log{Index: i, Term: 1, Type: raft.LogNoop} }
	editLog(t, t.TempDir(), func(log *store.LogStore) {
		l := newRaftLog(log, newFatal(), func() bool { return false })
		if err := l.StoreLogs([]*raft.Log{entry(1), entry(2), entry(3), entry(4)}); err != nil {
			t.Fatal(err)
		}
		for _, step := range []struct {
			what   string
			do     func() error
			always bool
		}{
			{"new entries", func() error { return nil }, false},
			{"entries after a compaction", func() error { return l.DeleteRange(1, 1) }, false},
			{"entries after a truncation", func() error { return l.DeleteRange(3, 4) }, true},
			{"later entries", func() error { return l.StoreLog(entry(3)) }, false},
		} {
			if err := step.do(); err != nil {
				t.Fatal(err)
			}
			if got := l.spaceTimeout() == 0; got != step.always {
				t.Errorf("%s wait indefinitely: got %t, want the opposite", step.what, got)
			}
		}
	})
}
