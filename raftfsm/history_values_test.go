package raftfsm

import (
	"bytes"
	"os"
	"testing"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

var savedStatus = bytes.Repeat([]byte("shipping "), 8000)

// stopWithCheckpoint stops a member that has a task whose checkpoint is savedStatus. After a restart, the value is only on disk.
func stopWithCheckpoint(t *testing.T, c Config) task.ID {
	t.Helper()
	m := startReady(t, c)
	eventually.True(t, "the feature level rises", func() (ok bool) {
		m.Inspect(func(x task.View) { ok = x.FeatureLevel() == task.SupportedLevel })
		return ok
	})
	propose(t, m.Node, enqueue("q", 1))
	l := propose(t, m.Node, &task.Lease{Session: m.openSession(t, "q"), Max: 1}).Leased[0]
	save := task.JournalWrite{ID: l.ID, Token: l.Token, Kind: task.EntryCheckpoint, Name: "status", Value: savedStatus}
	propose(t, m.Node, &task.WriteJournal{Writes: []task.JournalWrite{save}})
	m.close(t)
	return l.ID
}

func (m *member) expectStatus(t *testing.T, when string, id task.ID, want []byte) {
	t.Helper()
	err := m.Read(t.Context(), false, func(v *View) error {
		e, err := v.SavedCheckpoint(id, "status", 0)
		if err == nil && (!bytes.Equal(e.Value, want) || e.Omitted != (want == nil)) {
			t.Errorf("%s: got %d bytes and omitted %v, want %d bytes", when, len(e.Value), e.Omitted, len(want))
		}
		return err
	})
	if err != nil {
		t.Fatalf("%s: %v", when, err)
	}
}

func TestFinishedTaskKeepsAnEvictedCheckpoint(t *testing.T) {
	c := testConfig(t, t.TempDir())
	c.Checkpoints.Interval = testTimeout
	id := stopWithCheckpoint(t, c)
	m := startReady(t, c)
	propose(t, m.Node, &task.Cancel{IDs: []task.ID{id}})
	var recent task.Task
	m.Inspect(func(x task.View) { recent, _ = x.Task(id) })
	if !recent.LacksValues() {
		t.Fatal("the value was in memory")
	}
	m.expectStatus(t, "before the history is written", id, savedStatus)
	m.takeCheckpoint(t)
	m.expectStatus(t, "after the history is written", id, savedStatus)
	m.close(t)
	startReady(t, c).expectStatus(t, "after a restart", id, savedStatus)
}

// TestDamagedCheckpointIsOmittedFromTheHistory checks that a value that is damaged while the member runs neither stops it nor is served.
func TestDamagedCheckpointIsOmittedFromTheHistory(t *testing.T) {
	dir := t.TempDir()
	c := testConfig(t, dir)
	id := stopWithCheckpoint(t, c)
	m := startReady(t, c)
	path := store.Dir(dir).State()
	state, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if _, err := file.WriteAt([]byte("?"), int64(bytes.LastIndex(state, savedStatus))); err != nil {
		t.Fatal(err)
	}
	propose(t, m.Node, &task.Cancel{IDs: []task.ID{id}})
	m.expectStatus(t, "before the history is written", id, nil)
	m.takeCheckpoint(t)
	m.expectStatus(t, "after the history is written", id, nil)
}
