package raftfsm

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/store/logarchive"
	"github.com/rowlock/rowlock/task"
)

const erasedWord = "erase-me@example.org"

// deleteStoredTask deletes a finished task with erasedWord, which is in the state file of every running member.
func (g *testCluster) deleteStoredTask(t *testing.T) {
	t.Helper()
	id := g.mustApply(&task.Enqueue{Tasks: []task.NewTask{{Queue: "mail", Payload: []byte(erasedWord)}}}).Items[0].ID
	g.mustApply(&task.Cancel{IDs: []task.ID{id}})
	g.converge()
	for _, m := range g.running() {
		m.takeCheckpoint(t)
	}
	ref, _ := g.leader().finished(t, id)
	g.mustApply(&task.DeleteFinished{Refs: []task.FinishedRef{ref}})
}

func (m *member) filesWithErasedWord(t *testing.T) (found []string) {
	t.Helper()
	pass(0)
	dir := os.DirFS(m.config.DataDir)
	err := fs.WalkDir(dir, ".", func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		b, err := fs.ReadFile(dir, path)
		if bytes.Contains(b, []byte(erasedWord)) {
			found = append(found, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func (m *member) mustErase(t *testing.T) {
	t.Helper()
	for _, file := range []string{StateFile, LogFile} {
		if _, err := m.Vacuum(t.Context(), file, VacuumOptions{Erase: true}); err != nil {
			t.Fatal(err)
		}
	}
	if found := m.filesWithErasedWord(t); len(found) > 0 {
		t.Errorf("%s has the deleted task in %v", m.id, found)
	}
}

func (m *member) refusesErase(t *testing.T, file, reason string) {
	t.Helper()
	if _, err := m.Vacuum(t.Context(), file, VacuumOptions{Erase: true}); !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), reason) {
		t.Errorf("got %v, want a refusal with %q", err, reason)
	}
}

// TestVacuumIncludesLatestDeletion also checks that a plain vacuum keeps the log's entries, which spare a lagging member a snapshot.
func TestVacuumIncludesLatestDeletion(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		m := g.follower()
		g.deleteStoredTask(t)
		for _, file := range []string{StateFile, LogFile} {
			if _, err := m.Vacuum(t.Context(), file, VacuumOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		if found := m.filesWithErasedWord(t); len(found) == 0 || slices.Contains(found, "state.db") {
			t.Errorf("the deleted task is in %v, want only the log", found)
		}
		g.converge()
	})
}

func TestErase(t *testing.T) {
	for _, kind := range []store.LogKind{store.LogWAL, store.LogBolt} {
		for _, voters := range []int{1, 3} {
			t.Run(fmt.Sprint(kind, voters), func(t *testing.T) {
				simulateCluster(t, voters, func(c *Config) { c.LogKind = kind }, func(t *testing.T, g *testCluster) {
					g.deleteStoredTask(t)
					for _, m := range g.running() {
						m.mustErase(t)
					}
					g.restartAll()
					g.retry(enqueue("mail", 1))
					g.converge()
				})
			})
		}
	}
}

func TestEraseWithMembersDown(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		leader, down, other := g.roles()
		g.deleteStoredTask(t)
		down.close(t)
		leader.mustErase(t)
		down = g.restart(down)
		g.converge()
		down.mustErase(t)

		down.close(t)
		leader.close(t)
		other.refusesErase(t, StateFile, "cannot catch up")
		other.refusesErase(t, LogFile, "cannot catch up")
		if _, err := other.Vacuum(t.Context(), StateFile, VacuumOptions{}); err != nil {
			t.Errorf("a plain vacuum without a leader: %v", err)
		}
	})
}

func TestEraseWaitsForLaggingMember(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		leader, late, _ := g.roles()
		late = g.lag(late)
		last := leader.Applied()
		leader.mustErase(t)
		if at := late.Applied(); at < last {
			t.Errorf("the log was erased up to entry %d while a member was at %d", last, at)
		}
	})
}

func TestEraseWaitsForArchive(t *testing.T) {
	simulateArchive(t, func(t *testing.T, b *testBucket) {
		g := newCluster(t, 3, b.config)
		g.mustApply(enqueue("mail", 1))
		b.archived(g)
		b.fail(errors.New("unreachable"))
		g.deleteStoredTask(t)
		g.follower().refusesErase(t, LogFile, "not archived")
		b.fail(nil)
		for _, m := range g.running() {
			m.mustErase(t)
		}
		g.transfer(g.follower())
		g.retry(enqueue("mail", 1))
		b.archived(g)
		if _, err := b.replay(t, logarchive.Target{}); err != nil || len(b.line(t).Fulls) != 1 {
			t.Errorf("the archive has started over with %d full backups: %v", len(b.line(t).Fulls), err)
		}
	})
}

func TestEraseWaitsForArchiveCommand(t *testing.T) {
	simulateCluster(t, 1, nil, func(t *testing.T, g *testCluster) {
		m := g.leader()
		g.mustApply(&task.NoteArchived{Index: m.Applied()})
		g.deleteStoredTask(t)
		m.refusesErase(t, LogFile, "rowlock backup log")
		time.AfterFunc(30*time.Second, func() {
			if _, err := m.Propose(t.Context(), &task.NoteArchived{Index: m.Applied()}); err != nil {
				t.Error(err)
			}
		})
		m.mustErase(t)
	})
}

// TestErasedEntriesAreNotMerged checks that the leader does not write them from its memory into a new archive, which pruning would keep.
func TestErasedEntriesAreNotMerged(t *testing.T) {
	simulateArchive(t, func(t *testing.T, b *testBucket) {
		g := newCluster(t, 1, b.config)
		g.mustApply(enqueue("mail", 1))
		b.archived(g)
		g.deleteStoredTask(t)
		g.leader().mustErase(t)
		before := b.objects(t, "")
		for range 3 {
			g.mustApply(&task.Enqueue{Tasks: []task.NewTask{{Queue: "mail", Payload: make([]byte, 600<<10)}}})
			b.archived(g)
		}
		after := b.objects(t, "")
		for _, name := range before {
			if !slices.Contains(after, name) {
				t.Errorf("%s was merged into a later archive", name)
			}
		}
	})
}
