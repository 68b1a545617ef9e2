package message

import (
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// Workers before 0.6.0 keep the number of a step's attempt at the start of its error. This file
// converts between that form and the field attempt, so that workers of all versions can continue
// each other's count.

// adoptAttempt moves the number of an attempt from the error of a write to its field. A failure
// that the handler sees has a detail or can be reopened, so its text is left alone.
func adoptAttempt(w *task.JournalWrite) {
	if w.Failed && w.Attempt == 0 && w.Reopen == task.ReopenNever && len(w.Detail) == 0 {
		attempt, text := task.CutAttemptPrefix(string(w.Value))
		w.Attempt = attempt
		w.Value = []byte(text)
	}
}

// WorkerEntry is ViewEntry for the worker that holds the task's lease.
func WorkerEntry(e *task.JournalEntry) *pb.JournalEntry {
	out := ViewEntry(e)
	addAttemptPrefix(out)
	return out
}

// WorkerJournal is ViewJournal for the worker that holds the task's lease.
func WorkerJournal(p *task.JournalPage) *pb.Journal {
	out := ViewJournal(p)
	for _, e := range out.GetEntries() {
		addAttemptPrefix(e)
	}
	return out
}

func addAttemptPrefix(e *pb.JournalEntry) {
	if e.GetAttempt() != 0 {
		e.Error = task.AttemptPrefix(e.GetAttempt()) + e.GetError()
	}
}
