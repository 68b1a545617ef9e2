package store

import (
	"bytes"
	"errors"
	"io"
	"os"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/store/pages"
)

// A repair need not start from the last checkpoint. The log can rebuild that from an earlier state:
// the previous checkpoint, whose pages bbolt keeps until the next commit, or the empty state.

// chooseSource returns the path of the state file that loses the least. It is a temporary file
// unless it is the member's own.
func (r *repair) chooseSource() (string, error) {
	options := CheckOptions{SupportedLevel: r.options.SupportedLevel}
	last, err := CheckImage(r.ctx, r.dir.State(), options)
	if err != nil || last.Sound() {
		return r.dir.State(), err
	}
	var goal *Position
	if p, err := decodePosition(salvageMeta(r.dir.State()).Get(keyPosition)); err == nil {
		goal = &p
	}

	path := r.dir.temporaryPath("previous.db")
	if err := copyPrevious(r.dir.State(), path); err != nil {
		return "", err
	}
	previous, err := CheckImage(r.ctx, path, options)
	if err != nil {
		return "", err
	}
	usable := previous.hasAllPages() && (!last.hasAllPages() || previous.Total < last.Total)
	if usable {
		if usable, err = r.logLeads(previous.Position, goal); err != nil {
			return "", err
		}
	}
	fromStart := false
	if !usable || !previous.Sound() {
		if fromStart, err = r.logLeads(Position{}, goal); err != nil {
			return "", err
		}
	}

	switch {
	case fromStart:
		r.note("the state file is damaged: the log, which begins with its first entry, rebuilds the state")
		if err := os.Remove(path); err != nil {
			return "", err
		}
		return path, disk.NoSpace((&Store{}).build(path))
	case usable:
		r.note("the last checkpoint is damaged: the previous one, at entry %d, and the log rebuild it",
			previous.Position.Index)
		return path, nil
	}
	return r.dir.State(), os.Remove(path)
}

// The values of Finding.Part that mean that records are missing or out of date.
const (
	partStructure = "structure"
	partDigests   = "digests"
)

// hasAllPages reports whether a state file has the pages that were written, although some of their
// records may be damaged.
func (r *CheckReport) hasAllPages() bool {
	return !slices.ContainsFunc(r.Findings, func(f Finding) bool {
		return f.Part == partStructure || f.Part == partDigests
	})
}

// copyPrevious copies a state file, so that the copy opens at the commit before the last.
func copyPrevious(state, to string) error {
	from, err := os.Open(state)
	if err != nil {
		return err
	}
	defer from.Close()
	f, err := disk.OpenFile(to, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return disk.NoSpace(err)
	}
	if _, err = io.Copy(f, from); err == nil {
		err = pages.ForgetLastCommit(f)
	}
	return disk.NoSpace(errors.Join(err, f.Close()))
}

// logLeads reports whether the log leads from the state at from to the damaged checkpoint at goal,
// which is nil if its position is unreadable.
//
// A restore replaces the state file, and the commit before it is then the state of the backup. The
// log does not continue from that state, whatever its index is.
func (r *repair) logLeads(from Position, goal *Position) (bool, error) {
	if goal == nil || goal.Index < from.Index { // a lost write can leave the position of an older commit
		return r.logContinues(from)
	}
	if goal.Index == from.Index {
		return goal.Term == from.Term && bytes.Equal(goal.Configuration, from.Configuration), nil
	}

	reached := false
	restored := false
	_, err := r.salvageEntries(from.Index, func(entry *raft.Log) error {
		restored = restored || (entry.Index <= goal.Index && installs(entry))
		reached = reached || (entry.Index == goal.Index && entry.Term == goal.Term)
		return nil
	})
	return reached && !restored, err
}

// logContinues reports whether the log has the entry at from and all later ones, and no restore.
func (r *repair) logContinues(from Position) (bool, error) {
	matches := false
	restored := false
	whole, err := r.salvageEntries(max(from.Index, 1)-1, func(entry *raft.Log) error {
		matches = matches || from.Index == 0 || (entry.Index == from.Index && entry.Term == from.Term)
		restored = restored || (entry.Index > from.Index && installs(entry))
		return nil
	})
	return whole && matches && !restored, err
}
