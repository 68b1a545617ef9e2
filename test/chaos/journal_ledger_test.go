package chaos

import (
	"testing"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestJournalLedger(t *testing.T) {
	type journal = []*rowlockv1.JournalEntry
	signal := func(state rowlockv1.JournalEntry_State, value string) *rowlockv1.JournalEntry {
		return &rowlockv1.JournalEntry{Kind: rowlockv1.JournalEntry_signal, Name: "go", State: state, Value: []byte(value)}
	}
	l := newJournalLedger()
	l.add("T", 5, signal(rowlockv1.JournalEntry_done, "yes"))
	if l.check("T", 6, journal{signal(rowlockv1.JournalEntry_done, "yes")}) != nil || l.check("T", 5, nil) != nil {
		t.Error("a correct journal was rejected")
	}
	for what, j := range map[string]journal{
		"lost": nil, "changed": {signal(rowlockv1.JournalEntry_done, "no")}, "timed out": {signal(rowlockv1.JournalEntry_timed_out, "yes")},
	} {
		if l.check("T", 6, j) == nil {
			t.Errorf("an entry that was %s went unnoticed", what)
		}
	}
	for i, id := range []string{"A", "A", "B"} {
		if err := l.childRan("T/a", id); (err != nil) != (id == "B") {
			t.Errorf("run %d of the child, as task %s: %v", i, id, err)
		}
	}
}
