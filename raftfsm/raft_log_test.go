package raftfsm

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/store"
)

// TestReconcileSnapshot checks that after a snapshot is installed, the log starts at the snapshot's index with an entry of the snapshot's
// term. If that entry had another term, the leader would send snapshots forever (raft#697).
func TestReconcileSnapshot(t *testing.T) {
	const first, last, old = 5, 20, 2
	for name, test := range map[string]struct {
		state  store.Position
		begins uint64 // expected first index; 0 for an empty log
		err    error
	}{
		"of the same term":                      {store.Position{Index: 10, Term: old}, 10, nil},
		"of another term":                       {store.Position{Index: 10, Term: old + 1}, 10, nil},
		"of another term at its first entry":    {store.Position{Index: first, Term: old + 1}, first, nil},
		"of another term, which raft remembers": {store.Position{Index: last, Term: old + 1}, last, ErrRestart},
		"after the end of the log":              {store.Position{Index: last + 5, Term: old + 1}, 0, nil},
	} {
		t.Run(name, func(t *testing.T) {
			editLog(t, t.TempDir(), func(log *store.LogStore) {
				l := newRaftLog(log, newFatal(), func() bool { return false })
				for i := uint64(first); i <= last; i++ {
					if err := l.StoreLog(&raft.Log{Index: i, Term: old, Type: raft.LogCommand}); err != nil {
						t.Fatal(err)
					}
				}
				if err := l.reconcileSnapshot(test.state); !errors.Is(err, test.err) {
					t.Fatalf("%v, want %v", err, test.err)
				}
				if begins, err := l.FirstIndex(); err != nil || begins != test.begins {
					t.Errorf("the log begins at %d, want %d, %v", begins, test.begins, err)
				}
				if test.begins == 0 || test.err != nil {
					return
				}
				var entry raft.Log
				if err := l.GetLog(test.state.Index, &entry); err != nil || entry.Term != test.state.Term {
					t.Errorf("the entry at the state's index is of term %d, want %d, %v", entry.Term, test.state.Term, err)
				}
			})
		})
	}
}
