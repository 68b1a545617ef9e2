package setaside

import (
	"slices"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/task"
)

// MaxInFlight is the highest number of entries that a leader may have proposed but not yet applied.
const MaxInFlight = 8

// Evidence searches the entries after a failing entry for signs that a leader applied it.
type Evidence struct {
	// Index and Term identify the failing entry.
	Index, Term uint64
	// Before holds the machine's counters before that entry.
	Before task.Counters

	later int // number of command entries seen after the failing entry
}

// Applied examines the next log entry, l, and reports whether the leader that proposed l had
// applied the failing entry.
func (e *Evidence) Applied(l *raft.Log) bool {
	if l.Type != raft.LogCommand {
		return false
	}
	h, commands, err := task.ReadEntry(l.Data)
	if err != nil || h.Timeline == task.AnyTimeline { // entries with AnyTimeline are written offline, not by a leader
		return false
	}
	e.later++
	// A new leader applies all earlier entries before it proposes a command.
	return l.Term > e.Term || e.later >= MaxInFlight || slices.ContainsFunc(commands, e.usesResult)
}

// usesResult reports whether a command contains a value that was unknown before the failing entry.
func (e *Evidence) usesResult(c task.Command) bool {
	uses := false
	switch c := task.Inner(c).(type) {
	case *task.ImportTasks: // its task IDs come from another cluster
		return c.Next > e.Before.NextID
	case *task.Checksum:
		uses = c.Agreed >= e.Index
	case *task.NoteArchived:
		uses = c.Index >= e.Index
	case *task.Enqueue:
		uses = c.Producer > e.Before.LastProducer
	case *task.Lease:
		uses = c.Session > e.Before.LastSession
	case *task.Finish:
		uses = slices.ContainsFunc(c.Outcomes, func(o task.Outcome) bool { return o.Token > e.Before.LastToken })
	}
	return uses || highestID(c) >= e.Before.NextID
}
