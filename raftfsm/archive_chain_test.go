package raftfsm

import (
	"testing"
	"time"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/store/logarchive"
)

// saveFull saves a full backup, as the backup schedule does, and returns its index.
func (g *testCluster) saveFull() uint64 {
	g.t.Helper()
	full, err := g.leader().leadership.archiver.full(g.t.Context())
	if err != nil {
		g.t.Fatal(err)
	}
	return full.Index
}

// TestFullBackupAheadOfArchiveLeavesNoGap checks that the next member to archive includes the entries between the last log archive and a
// newer full backup.
func TestFullBackupAheadOfArchiveLeavesNoGap(t *testing.T) {
	for name, takeOver := range map[string]func(*testCluster){
		"new leader": func(g *testCluster) {
			g.transfer(nil)
			g.leader().leadership.archiver.flush(g.t.Context())
		},
		"stopping follower": func(g *testCluster) {
			g.follower().close(g.t)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulateArchive(t, func(t *testing.T, s *testBucket) {
				g := newCluster(t, 3, func(c *Config) {
					s.config(c)
					c.Archive.Every = time.Hour
				})
				g.archiveOneTask()

				g.mustApply(enqueue("q", 1))
				unarchived := g.leader().Applied()
				g.mustApply(enqueue("q", 1))
				g.saveFull()
				g.mustApply(enqueue("q", 1))
				g.converge()
				takeOver(g)

				between, err := s.replay(t, logarchive.Target{Index: unarchived})
				if err != nil || between.LiveTasks != 2 {
					t.Errorf("before the full backup: got %d tasks and %v, want 2", between.LiveTasks, err)
				}
				latest, err := s.replay(t, logarchive.Target{})
				if err != nil || latest.LiveTasks != 4 {
					t.Errorf("after the full backup: got %d tasks and %v, want 4", latest.LiveTasks, err)
				}
			})
		})
	}
}

// TestArchiveResumesAfterFullBackupIfLogIsCompacted checks that a gap that cannot be filled does not keep a stopping member from archiving
// the entries after the full backup.
func TestArchiveResumesAfterFullBackupIfLogIsCompacted(t *testing.T) {
	simulateArchive(t, func(t *testing.T, s *testBucket) {
		g := newCluster(t, 1, func(c *Config) {
			compactEagerly(c)
			s.config(c)
			c.Archive.Every = time.Hour
			c.Raft.ArchiveBytes = 64 << 10
		})
		g.archiveOneTask()
		leader := g.leader()
		archived := leader.Applied()
		pass(pinLinger) // the first full backup pins the log
		eventually.True(t, "the log is compacted", func() bool {
			fill(t, leader.Node, 50)
			return firstIndex(t, leader.Node) > archived+1
		})

		full := g.saveFull()
		g.mustApply(enqueue("q", 1))
		want := leader.Applied()
		leader.close(t)

		line := s.line(t)
		if got, _ := line.Reach(full); got < want {
			t.Errorf("the archive ends at entry %d, want at least %d", got, want)
		}
	})
}

// archiveOneTask starts the chain, and adds a log archive with one task.
func (g *testCluster) archiveOneTask() {
	g.t.Helper()
	archiver := g.leader().leadership.archiver
	archiver.flush(g.t.Context())
	g.mustApply(enqueue("q", 1))
	archiver.flush(g.t.Context())
}
