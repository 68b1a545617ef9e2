package raftfsm

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/store/logarchive"
)

// LogEntry is an applied entry of the cluster's log. It may be an internal Raft entry, which the
// state machine does not see.
type LogEntry = logarchive.Entry

// ErrLogGap means that the requested entries are not in this member's log, because they were
// compacted or replaced by a snapshot.
var ErrLogGap = errors.New("the log does not reach back far enough")

// appliedLog reads applied entries back from this member's log.
//
// A log entry at or below the applied index is always the entry that was applied. raft overwrites
// and deletes only uncommitted entries, and raftLog.reconcileSnapshot and LogStore.Reconcile remove
// stale entries after a snapshot is installed. The only exception is the placeholder that
// reconcileSnapshot writes at the snapshot's index (see isPlaceholder).
type appliedLog struct {
	log     *raftLog
	applied func() uint64
}

// read calls take for each applied entry with an index above after, in order, until their total
// size reaches bytes. take may retain the entry's data. read returns the index of the last entry,
// or after if there was none.
//
// It returns ErrLogGap if one of the entries is not in the log.
func (a *appliedLog) read(after uint64, bytes int, take func(LogEntry) error) (last uint64, err error) {
	to := a.applied()
	for last = after; last < to && bytes > 0; {
		var l raft.Log
		err := a.log.LogStore.GetLog(last+1, &l)
		if errors.Is(err, raft.ErrLogNotFound) || (err == nil && isPlaceholder(&l)) {
			return last, fmt.Errorf("%w: entry %d is missing", ErrLogGap, last+1)
		}
		if err != nil {
			return last, err
		}
		if err := take(LogEntry{Index: l.Index, Term: l.Term, Type: l.Type, Data: l.Data}); err != nil {
			return last, err
		}
		bytes -= len(l.Data)
		last++
	}
	return last, nil
}

// readAfter adapts read to logarchive.Log.
func (a *appliedLog) readAfter(_ context.Context, end logarchive.Link, bytes int, take func(LogEntry) error) error {
	_, err := a.read(end.Index, bytes, take)
	return err
}

// term returns the term of an applied entry, or ErrLogGap if the entry is not in the log or not yet
// applied.
func (a *appliedLog) term(index uint64) (uint64, error) {
	var l raft.Log
	err := a.log.LogStore.GetLog(index, &l)
	if errors.Is(err, raft.ErrLogNotFound) || index > a.applied() {
		return 0, fmt.Errorf("%w: entry %d is missing", ErrLogGap, index)
	}
	return l.Term, err
}

// isPlaceholder reports whether l was written by raftLog.reconcileSnapshot in place of a
// conflicting entry. A placeholder has no timestamp, whereas a leader sets one on every entry.
func isPlaceholder(l *raft.Log) bool { return l.Type == raft.LogNoop && l.AppendedAt.IsZero() }
