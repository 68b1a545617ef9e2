package workertest

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/rowlock/rowlock/client"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker/internal/journal"
)

// Retry changes the journal as client.Client.Retry does for a dead letter. It resets a timed-out wait, a failed step or a failed child, so
// that the next run tries it again, unless the task recorded further progress after that failure.
func (j *Journal) Retry() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.entries = slices.DeleteFunc(slices.Clone(j.entries), func(e *pb.JournalEntry) bool {
		if e.Kind == pb.JournalEntry_step && e.State == pb.JournalEntry_failed {
			return e.Number >= j.furthest && j.find(pb.JournalEntry_sleep, e.Name+journal.RetrySuffix) == nil
		}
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
// the named entry, those that the handler reached later except signals that have arrived, and the losers of a removed First. It returns
// client.ErrNotFound if no entry has the name.
func (j *Journal) RetryFromStep(name string) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	found, from := false, uint32(math.MaxUint32)
	for _, e := range j.entries {
		if e.Name == name {
			found, from = true, min(from, cmp.Or(e.Position, from))
		}
	}
	if !found {
		return fmt.Errorf("%w: the journal has no step %q", client.ErrNotFound, name)
	}
	j.entries = slices.DeleteFunc(j.entries, func(e *pb.JournalEntry) bool {
		reached := cmp.Or(j.lostTo[e.Number], e.Position)
		if e.Kind == pb.JournalEntry_checkpoint {
			reached = e.Number
		}
		switch {
		case e.Name == name, e.Kind == pb.JournalEntry_sleep && e.Name == name+journal.RetrySuffix:
		case reached < from:
			return false
		case e.Kind == pb.JournalEntry_signal && e.State == pb.JournalEntry_done:
			e.Position = 0
			return false
		}
		j.finish(e, pb.JournalEntry_cancelled, nil, "")
		return true
	})
	return nil
}
