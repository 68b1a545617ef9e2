package store

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/task"
)

// Reconcile deletes the whole log if it does not match the state at position p, and reports whether
// it did. p is the index and term of the last entry that the state file includes. It must be called
// before the log is used.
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

	if first > p.Index+1 {
		return false, fmt.Errorf(
			"%w: the raft log begins at entry %d, but the state file ends at %d",
			ErrCorrupt, first, p.Index)
	}
	if first == p.Index+1 {
		return false, nil // the log begins exactly where the state ends
	}
	if last < p.Index {
		return true, l.DeleteRange(first, last)
	}

	// The log and the state overlap, so they must agree on the state's last entry.
	var entry raft.Log
	if err := l.GetLog(p.Index, &entry); err != nil {
		return false, err
	}
	if entry.Term != p.Term {
		return true, l.DeleteRange(first, last)
	}
	return false, l.dropBeforeRestore(first, &entry)
}

// dropBeforeRestore deletes the entries before applied, the entry at the state's position, if
// applied is an online restore. Such an entry replaces the state of a running cluster with an
// image, a copy of a state file.
//
// Such entries remain if the process crashed between installing the restored state and truncating
// the log. A lagging member must receive a snapshot instead of them, because the image that the
// restore entry refers to no longer exists.
func (l *LogStore) dropBeforeRestore(first uint64, applied *raft.Log) error {
	if first == applied.Index || !installs(applied) {
		return nil
	}
	return l.DeleteRange(first, applied.Index-1)
}

// installs reports whether an entry is an online restore.
func installs(entry *raft.Log) bool {
	return entry.Type == raft.LogCommand && task.Installs(entry.Data)
}
