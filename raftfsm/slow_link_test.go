package raftfsm

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/base/sleep"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/task"
)

func shortLog(c *Config) { c.Raft.TrailingBytes = 1 }

// writeLarge enqueues n tasks of 256 KiB, each in an entry of its own.
func (g *testCluster) writeLarge(n int) {
	g.t.Helper()
	for range n {
		payload := make([]byte, 256<<10)
		_, _ = rand.Read(payload)
		g.mustApply(&task.Enqueue{Tasks: []task.NewTask{{Queue: "large", Kind: "k", Payload: payload, Priority: 5}}})
	}
}

// compactAway writes entries until the leader's log no longer holds the given index.
func (g *testCluster) compactAway(index uint64) {
	g.t.Helper()
	eventually.True(g.t, "the log is compacted", func() bool {
		for range minCompaction {
			g.mustApply(enqueue("q", 1))
		}
		l := g.leader()
		l.takeCheckpoint(g.t)
		first, _ := l.log.FirstIndex()
		return first > index+1
	})
}

// TestFollowerCatchesUpOnSlowLink sends a follower data that takes several stall timeouts to arrive.
func TestFollowerCatchesUpOnSlowLink(t *testing.T) {
	t.Parallel()
	for name, snapshots := range map[string]float64{"log": 0, "snapshot": 1} {
		t.Run(name, simulated(func(t *testing.T) {
			g := newCluster(t, 3, shortLog)
			leader, f, _ := g.roles()
			term := leader.raft.CurrentTerm()
			f.close(t)
			g.writeLarge(6)
			if snapshots > 0 {
				g.compactAway(leader.raft.LastIndex())
			}
			g.link(leader, f).SetRate(60 << 10)
			follower := g.restart(f)
			eventually.True(t, "the follower catches up", func() bool { return follower.enqueued("large") == 6 })
			g.converge()
			if got := counterValue(follower.metrics.installs); got != snapshots || !leader.leads(term) {
				t.Errorf("installed %v snapshots, want %v; the leader has stayed: %t", got, snapshots, leader.leads(term))
			}
		}))
	}
}

// TestLeaderWaitsForCatchingUpQuorum checks that a leader whose commits wait for a follower stays while that follower makes progress.
func TestLeaderWaitsForCatchingUpQuorum(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		leader, f, other := g.roles()
		f.close(t)
		for range 8 * maxAppendEntries { // each request takes a small part of the stall timeout, and all together twice that timeout
			g.mustApply(&task.Enqueue{Tasks: []task.NewTask{{Queue: "q", Kind: "k", Payload: []byte(strings.Repeat("x", 2000)), Priority: 5}}})
		}
		g.link(leader, f).SetRate(100 << 10)
		f = g.restart(f)
		eventually.True(t, "the follower responds", func() bool { return f.raft.LastIndex() > maxAppendEntries })
		other.close(t)
		g.mustApply(enqueue("q", 1))
		if got := leader.handovers(t, reasonStall); got != 0 {
			t.Errorf("the leader stepped down %v times, want 0", got)
		}
	})
}

// TestLogIsKeptWhileFollowerCatchesUp checks that the entries after a snapshot outlast its pin, but only while its recipient advances.
func TestLogIsKeptWhileFollowerCatchesUp(t *testing.T) {
	t.Parallel()
	m, tr, now := startReady(t, testConfig(t, t.TempDir())), sender(t, "test"), time.Now()
	c := &compactor{log: m.log, config: m.config.Raft, now: func() time.Time { return now }, restoring: tr.restoringFrom}
	c.archive.replica = m.replica
	const last = 10_000
	usual := c.end(last, last)
	tr.recordSnapshot("f", 1000)
	if got := c.end(last, last); got > 1000 {
		t.Errorf("the log is kept from %d, want it kept from the follower's index 1000", got)
	}
	now = time.Now().Add(2 * pinLinger)
	if got := c.end(last, last); got != usual {
		t.Errorf("the log is kept from %d for a follower that has stalled, want %d", got, usual)
	}
}

// TestFollowerVotesDuringSnapshot stops a snapshot halfway. The follower must vote meanwhile, and must not keep the partial file.
func TestFollowerVotesDuringSnapshot(t *testing.T) {
	simulate(t, func(t *testing.T) {
		f := startEmpty(t, nil)
		partial := func() bool {
			files, _ := filepath.Glob(filepath.Join(f.config.DataDir, "incoming", "*"))
			return len(files) > 0
		}
		rest, _ := io.Pipe()
		defer rest.Close()
		leader := libraryTransport(t, "test") // it sends no heartbeat, after which the follower would refuse to vote
		go func() {
			q := &raft.InstallSnapshotRequest{
				RPCHeader: headerOf("n8~leader", leader), Term: 5, SnapshotVersion: 1, LastLogIndex: 9, LastLogTerm: 5, Size: 1 << 30,
				Configuration: raft.EncodeConfiguration(raft.Configuration{}),
			}
			*targetField(q) = encodeTarget(f.id)
			_ = leader.InstallSnapshot(f.id, f.addr, q, &raft.InstallSnapshotResponse{}, io.MultiReader(bytes.NewReader(make([]byte, 1<<20)), rest))
		}()
		eventually.True(t, "the snapshot is being received", partial)
		if granted, err := vote(sender(t, "test"), "n9~sender", f, f.id, 6); err != nil || !granted {
			t.Errorf("a vote during the snapshot: got %t, %v; want it granted", granted, err)
		}
		_ = rest.Close() // the sender disconnects
		eventually.True(t, "the partial snapshot is deleted", func() bool { return !partial() })
	})
}

// TestLeaderAbandonsSnapshotOfFrozenFollower checks that the leader releases the copy of its state and the pinned entries.
func TestLeaderAbandonsSnapshotOfFrozenFollower(t *testing.T) {
	simulateCluster(t, 3, shortLog, func(t *testing.T, g *testCluster) {
		leader, f, _ := g.roles()
		f.close(t)
		g.writeLarge(4)
		g.compactAway(leader.raft.LastIndex())
		link := g.link(leader, f)
		link.SetRate(20 << 10)
		g.restart(f)
		eventually.True(t, "the snapshot is being sent", func() bool { return leader.leaderHealth.sending.Load() > 0 })
		link.Cut()
		eventually.True(t, "the leader gives up", func() bool { return leader.leaderHealth.sending.Load() == 0 })
		link.SetRate(0)
		link.Heal()
		g.converge()
	})
}

func TestImageTransferEndsOnlyWithoutProgress(t *testing.T) {
	for name, x := range map[string]struct {
		pause, silent time.Duration // between two reads; of the recipient
		want          error
	}{
		"slow":                  {imageStall - time.Minute, 0, nil},
		"only the polls fail":   {imageSilence / 2, time.Hour, nil},
		"frozen":                {2 * imageSilence, time.Hour, errImageSilence},
		"responds, but is idle": {2 * imageStall, 0, errImageStall},
	} {
		synctest.Test(t, func(t *testing.T) {
			send := func(ctx context.Context, from io.Reader) error {
				for sleep.For(ctx, x.pause) == nil {
					if n, _ := from.Read(make([]byte, 1)); n == 0 {
						return nil
					}
				}
				return ctx.Err()
			}
			err := sendWithProgress(t.Context(), bytes.NewReader(make([]byte, 10)), func() time.Duration { return x.silent }, send)
			if !errors.Is(err, x.want) {
				t.Errorf("%s: got %v, want %v", name, err, x.want)
			}
		})
	}
}
