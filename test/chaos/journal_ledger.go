package chaos

import (
	"bytes"
	"fmt"
	"sync"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// journalLedger records the journal entries that the cluster has acknowledged, and detects contradictions.
type journalLedger struct {
	mu       sync.Mutex
	entries  map[string][]acknowledged // by task ID
	children map[string]string         // task IDs, by payload
	parents  []string
}

// acknowledged is an entry that must be in the journal of every later lease, that is, every lease with a higher token.
type acknowledged struct {
	token uint64
	entry *rowlockv1.JournalEntry
}

func newJournalLedger() *journalLedger {
	return &journalLedger{entries: map[string][]acknowledged{}, children: map[string]string{}}
}

func (l *journalLedger) add(task string, token uint64, e *rowlockv1.JournalEntry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries[task] = append(l.entries[task], acknowledged{token, e})
}

// check compares a journal, as read under a token, with the entries that were acknowledged under lower tokens.
func (l *journalLedger) check(task string, token uint64, journal []*rowlockv1.JournalEntry) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, a := range l.entries[task] {
		if a.token >= token {
			continue
		}
		want, got := a.entry, findEntry(journal, a.entry.GetKind(), a.entry.GetName())
		final := want.GetState() != rowlockv1.JournalEntry_pending
		switch {
		case got == nil:
			return fmt.Errorf("task %s has lost its acknowledged %s %q", task, want.GetKind(), want.GetName())
		case got.GetChildId() != want.GetChildId():
			return fmt.Errorf("child %q of task %s was task %s and is now task %s", want.GetName(), task, want.GetChildId(), got.GetChildId())
		case final && (got.GetState() != want.GetState() || !got.GetValueOmitted() && !bytes.Equal(got.GetValue(), want.GetValue())):
			return fmt.Errorf("%s %q of task %s was %s with %.40q and is now %s with %.40q",
				want.GetKind(), want.GetName(), task, want.GetState(), want.GetValue(), got.GetState(), got.GetValue())
		}
	}
	return nil
}

// childRan records that a child was leased. It fails if another task had the same unique payload.
func (l *journalLedger) childRan(payload, id string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if first, ok := l.children[payload]; ok && first != id {
		return fmt.Errorf("child %s was created twice, as tasks %s and %s", payload, first, id)
	}
	l.children[payload] = id
	return nil
}

func findEntry(journal []*rowlockv1.JournalEntry, kind rowlockv1.JournalEntry_Kind, name string) *rowlockv1.JournalEntry {
	for _, e := range journal {
		if e.GetKind() == kind && e.GetName() == name {
			return e
		}
	}
	return nil
}
