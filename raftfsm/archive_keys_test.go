package raftfsm

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"path/filepath"
	"testing"

	"filippo.io/age"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/logarchive"
	"github.com/rowlock/rowlock/task"
)

// TestNewRecipientStartsFullBackup checks that a new key restores the latest state, that the chain has no gap, and that a restart with
// the same key takes no further backup.
func TestNewRecipientStartsFullBackup(t *testing.T) {
	simulateArchive(t, func(t *testing.T, s *testBucket) {
		g := newCluster(t, 1, s.config)
		s.archived(g)
		tasks := uint64(0)
		for change := range 2 {
			id, err := age.GenerateX25519Identity()
			if err != nil {
				t.Fatal(err)
			}
			restart := func() {
				g.restart(g.members[0], func(c *Config) {
					c.Archive = &ArchiveConfig{Bucket: s, Options: archive.Options{Recipients: []age.Recipient{id.Recipient()}}}
				})
				g.mustApply(enqueue("q", 1))
				tasks++
			}
			// A member that stops before its backup is saved still adds a log archive for the new recipient.
			g.leader().close(t)
			s.fail(errors.New("down"))
			restart()
			eventually.True(t, "the backup fails", func() bool {
				a, _ := g.leader().Archive()
				return a.Problem != ""
			})
			s.fail(nil)
			for range 2 {
				g.leader().close(t)
				restart()
				s.archived(g)
			}
			keys := archive.Keys{Identities: []age.Identity{id}}
			plan, err := logarchive.MakePlan(t.Context(), s, logarchive.Request{}, keys)
			if err != nil {
				t.Fatal(err)
			}
			r, err := Replay(t.Context(), ReplayConfig{Plan: plan, Bucket: s, Keys: keys, Dir: filepath.Join(t.TempDir(), "replay"), Logger: testLogger(t)})
			if err != nil || r.LiveTasks != tasks {
				t.Errorf("key %d: got %d tasks and %v, want %d", change, r.LiveTasks, err, tasks)
			}
			if l := s.line(t); len(l.Fulls) != change+2 || plan.Covers.From.Index != l.Fulls[0].Index {
				t.Errorf("key %d: got %d full backups and the span %+v, want %d in one span", change, len(l.Fulls), plan.Covers, change+2)
			}
		}
	})
}

// TestNewSignerContinuesTrustedChain alternates between two signing keys, as the leaders of a rolling restart can. Each key alone must
// restore the latest state that it signed, and both together every entry.
func TestNewSignerContinuesTrustedChain(t *testing.T) {
	simulateArchive(t, func(t *testing.T, s *testBucket) {
		var signers []ed25519.PrivateKey
		var both []ed25519.PublicKey
		for seed := range byte(2) {
			key := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{seed}, ed25519.SeedSize))
			signers, both = append(signers, key), append(both, key.Public().(ed25519.PublicKey))
		}
		signWith := func(i int) func(*Config) {
			return func(c *Config) {
				s.config(c)
				c.Archive.Options = archive.Options{Signer: signers[i], Trusted: both}
			}
		}
		restore := func(index uint64, keys ...ed25519.PublicKey) Replayed {
			k := archive.Keys{Trusted: keys}
			plan, err := logarchive.MakePlan(t.Context(), s, logarchive.Request{Target: logarchive.Target{Index: index}}, k)
			if err != nil {
				t.Fatal(err)
			}
			r, err := Replay(t.Context(), ReplayConfig{Plan: plan, Bucket: s, Keys: k, Dir: filepath.Join(t.TempDir(), "replay"), Logger: testLogger(t)})
			if err != nil {
				t.Fatal(err)
			}
			return r
		}
		g := newCluster(t, 1, signWith(0))
		s.archived(g)
		for tasks := 1; tasks <= 3; tasks++ {
			g.leader().close(t)
			g.restart(g.members[0], signWith(tasks%2))
			g.mustApply(enqueue("q", 1))
			s.archived(g)
			if got := restore(0, both[tasks%2]).LiveTasks; got != uint64(tasks) {
				t.Errorf("got %d tasks, want %d", got, tasks)
			}
		}
		for index, end := s.line(t).Fulls[0].Index, restore(0, both...).Position.Index; index < end; index++ {
			restore(index, both...)
		}
	})
}

// TestArchiveWithoutMerging checks that NoMerge leaves every log archive in place.
func TestArchiveWithoutMerging(t *testing.T) {
	simulateArchive(t, func(t *testing.T, s *testBucket) {
		g := newCluster(t, 1, func(c *Config) { s.config(c); c.Archive.NoMerge = true })
		s.archived(g)
		const archives = 4 // the fourth would merge the first three
		for range archives {
			g.mustApply(&task.Enqueue{Tasks: []task.NewTask{{Queue: "q", Payload: make([]byte, 400<<10)}}})
			s.archived(g)
		}
		if got := len(s.line(t).Segments); got < archives {
			t.Errorf("got %d log archives, want at least %d", got, archives)
		}
	})
}
