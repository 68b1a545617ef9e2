package setaside

import (
	"time"

	"github.com/rowlock/rowlock/task"
)

// Reason says why a command was written to the file of commands that are set aside.
type Reason string

// These are the values of Reason. Only Panicked occurs unless Replay.Applied is set.
const (
	// Panicked marks a command that was omitted because it panics.
	Panicked Reason = "panicked"
	// Withheld marks a later command that was omitted because it might have changed the wrong task.
	Withheld Reason = "withheld"
	// Rejected marks a later command that was applied, and that the state machine rejected in whole
	// or in part.
	Rejected Reason = "rejected"
	// Ambiguous marks a later command that was applied to keep its new tasks, although their
	// parents or batch might be the wrong ones.
	Ambiguous Reason = "ambiguous"
)

// Record is one line of the JSON Lines file of commands that were set aside.
type Record struct {
	Index    uint64    `json:"index"`
	Term     uint64    `json:"term"`
	Position int       `json:"position"` // in the entry, counted from 1
	Time     time.Time `json:"time"`
	Reason   Reason    `json:"reason"`
	Error    string    `json:"error,omitempty"`
	Summary  string    `json:"summary"`
	// Command is the decoded command, for people to read. Its fields may change between versions.
	Command any `json:"command"`
	// Encoded is the command in the format of the log, including its request ID and audit note.
	Encoded []byte `json:"encoded"`
}

// Summary describes what a Replay set aside.
type Summary struct {
	// Panics describes each command that panicked.
	Panics []string `json:"panics"`
	// Affected counts the later commands that were written to the file.
	Affected int `json:"affected_commands"`
	// UncertainFrom is the first ID that may identify a different task than it did originally, or 0.
	UncertainFrom task.ID `json:"uncertain_from_id,omitempty"`
}
