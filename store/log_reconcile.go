package store

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/task"
)

// Reconcile deletes the whole log if it does not match the state at position p, and reports whether
// it did. It must be called before the log is used.
//
// The log does not match if it ends before p, or if its entry at p.Index has another term. This
// happens when a snapshot from the leader was installed while the log was behind or held
// uncommitted entries. With such a log, Raft installs snapshots in an endless loop (raft#697).
// Deleting it is safe, because the state includes every committed entry up to p.
//
// Reconcile returns ErrCorrupt if there is a gap between the state and the start of the log.
func (l *LogStore) Reconcile(p Position) (dropped bool, err error) {
	first, err := l.FirstIndex()
	if err != nil || first == 0 {
		return false, err
	}
	last, err := l.LastIndex()
	if err != nil {
		return false, err
	}
	switch {
	case first > p.Index+1:
		return false, fmt.Errorf("%w: the raft log begins at entry %d, but the state file ends at %d", ErrCorrupt, first, p.Index)
	case first == p.Index+1:
		return false, nil
	case last >= p.Index:
		var entry raft.Log
		if err := l.GetLog(p.Index, &entry); err != nil {
			return false, err
		}
		if entry.Term == p.Term {
			return false, l.dropBeforeRestore(first, &entry)
		}
	}
	return true, l.DeleteRange(first, last)
}

// dropBeforeRestore deletes the entries before at, the entry at the state's position, if at is an
// online restore. They remain if the process crashed between installing the restored state and
// truncating the log. A lagging member must receive a snapshot instead of these entries, because
// the image that the restore entry refers to no longer exists.
func (l *LogStore) dropBeforeRestore(first uint64, at *raft.Log) error {
	if first == at.Index || !installs(at) {
		return nil
	}
	return l.DeleteRange(first, at.Index-1)
}

// installs reports whether an entry is an online restore.
func installs(entry *raft.Log) bool {
	return entry.Type == raft.LogCommand && task.Installs(entry.Data)
}
