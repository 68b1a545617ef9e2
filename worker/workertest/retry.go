package workertest

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/rowlock/rowlock/client"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Retry changes the journal as client.Client.Retry does for a dead letter. If the task recorded nothing after a wait timed out or a child
// failed, the next run waits again or retries that child.
func (j *Journal) Retry() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.entries = slices.DeleteFunc(j.entries, func(e *pb.JournalEntry) bool {
		return e.State == pb.JournalEntry_timed_out && !j.handled[e.Number]
	})
	for _, s := range j.children {
		if e := s.entry; e.State == pb.JournalEntry_failed && !j.handled[e.Number] && j.find(e.Kind, e.Name) == e {
			e.State, e.Error, e.FinishedAt, s.started = pb.JournalEntry_pending, "", nil, false
			s.journal.Retry()
		}
	}
}

// RetryFromStep changes the journal as client.Client.RetryFromStep does for a task that has not finished, or is a dead letter. It removes
// the named entry, all later ones except signals that have arrived, and the losers of a removed First. It returns client.ErrNotFound if no
// entry has the name.
func (j *Journal) RetryFromStep(name string) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	i := slices.IndexFunc(j.entries, func(e *pb.JournalEntry) bool { return e.Name == name })
	if i < 0 {
		return fmt.Errorf("%w: the journal has no step %q", client.ErrNotFound, name)
	}
	from := j.entries[i].Number
	j.entries = slices.DeleteFunc(j.entries, func(e *pb.JournalEntry) bool {
		arrived := e.Kind == pb.JournalEntry_signal && e.State == pb.JournalEntry_done && e.Name != name
		if arrived || cmp.Or(j.lostTo[e.Number], e.Number) < from {
			return false
		}
		j.finish(e, pb.JournalEntry_cancelled, nil, "")
		return true
	})
	return nil
}
