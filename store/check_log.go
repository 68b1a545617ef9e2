package store

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/rowlock/rowlock/store/wal"
	"github.com/rowlock/rowlock/task"
)

// This file has the part of a check (check.go) that reads the Raft log. It runs after the check of
// the state file, because it needs the file's position, which is the last entry that the file
// includes. A member applies the later entries again when it starts, so damage to them is grave:
// the member must not serve.
//
// The entries are either in raft.db or in segments, the append-only files of the raft-log
// directory. raft.db always holds the terms and votes.

// The names of the log's files in findings.
const (
	logFile     = "raft.db"
	segmentsDir = "raft-log"
)

const noLog = "there is no log: this is normal for a restored directory that has never been started, which needs no repair; " +
	"otherwise votes and entries are lost"

// EntriesFile returns the name of the file or directory, within the data directory, that holds the
// log's entries.
func (l *LogStore) EntriesFile() string {
	if l.Kind() == LogWAL {
		return segmentsDir
	}
	return logFile
}

// segmentsError is a failure to open the segments, as opposed to raft.db.
type segmentsError struct{ error }

func (e segmentsError) Unwrap() error { return e.error }

// log checks the log of a stopped member: its pages, each entry, and that there is no gap between
// the state file and the log.
func (c *check) log(dir Dir) error {
	c.Progress("log")
	log, err := readLogFiles(dir)
	if log != nil {
		defer func() { _ = log.closeFiles() }() // opened read-only
	}
	if _, ok := errors.AsType[segmentsError](err); ok {
		return c.addIfStructural(segmentsDir, err)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		c.addGrave(logFile, partStructure, noLog)
		return nil
	case err != nil:
		return c.addIfStructural(logFile, err)
	}

	first := log.sizes.first
	last := log.sizes.last()
	if empty := last == 0; empty {
		return nil
	}
	c.LogEntries = last - first + 1

	if c.Loaded && first > c.Position.Index+1 {
		text := fmt.Sprintf(
			"they begin at %d, but the state file ends at %d: the entries in between are missing",
			first, c.Position.Index)
		c.addGrave(log.EntriesFile(), "entries", text)
	}
	if err := c.checkLogEntries(log, first, last); err != nil {
		return err
	}
	return c.replayLog(log)
}

// checkLogEntries checks that the entries from first to last are readable, and that their terms
// never decrease. It also counts the tasks that are enqueued after the state file's position.
func (c *check) checkLogEntries(log *LogStore, first, last uint64) error {
	var previousTerm uint64
	for i := first; i <= last; i++ {
		if err := c.ctx.Err(); err != nil {
			return err
		}
		afterState := i > c.Position.Index

		var entry raft.Log
		if err := log.getLog(i, &entry); err != nil {
			c.add(Finding{
				File:  log.EntriesFile(),
				Part:  "entries",
				Text:  fmt.Sprintf("entry %d: %s", i, err),
				Grave: afterState,
			})
			continue
		}

		if entry.Term < previousTerm {
			text := fmt.Sprintf("entry %d has term %d, but the previous entry has term %d",
				i, entry.Term, previousTerm)
			c.addGrave(log.EntriesFile(), "entries", text)
		}
		previousTerm = entry.Term

		if afterState && entry.Type == raft.LogCommand {
			c.LaterTasks += uint64(task.Enqueued(entry.Data))
		}
	}
	return nil
}

// replayLog applies the entries that the member would apply at its next start, up to the first
// unreadable one. It passes each command to the caller's CheckOptions.Replay, and does nothing if
// that is nil or the state could not be loaded.
func (c *check) replayLog(log *LogStore) error {
	// If the entry at the state's position has another term, Reconcile drops the whole log when the
	// member starts. Such a log is stale, and none of its entries would be applied.
	var entry raft.Log
	readable := log.getLog(c.Position.Index, &entry) == nil
	stale := readable && entry.Term != c.Position.Term
	if c.Replay == nil || c.loaded == nil || stale {
		return nil
	}

	c.Progress("replay")
	for i := c.Position.Index + 1; c.ctx.Err() == nil; i++ {
		if err := log.getLog(i, &entry); err != nil {
			break // the end of the log, or damage that checkLogEntries has reported
		}
		if entry.Type != raft.LogCommand {
			continue
		}

		more, err := c.Replay(c.loaded, &entry)
		if errors.Is(err, task.ErrNewerLevel) {
			return err
		}
		if err != nil {
			c.addGrave(log.EntriesFile(), PartReplay, err.Error())
			break
		}
		if !more {
			break
		}
	}
	return c.ctx.Err()
}

// readLogFiles opens the log of a stopped member read-only.
//
// It returns fs.ErrNotExist if there is no log, and ErrCorrupt if the files are damaged. With
// ErrCorrupt it may also return a LogStore that holds the entries before the damage. The caller
// must close the files of any non-nil LogStore.
func readLogFiles(dir Dir) (*LogStore, error) {
	log := &LogStore{dir: dir, conf: map[string]struct{}{}}
	walk := &logWalk{sizes: &log.sizes, keys: log.conf}
	if err := walk.check(dir.Log()); err != nil {
		return nil, err
	}

	err := guard(func() (err error) {
		options := boltOptions(0 /* reserve */)
		options.ReadOnly = true
		log.bolt, err = raftboltdb.New(raftboltdb.Options{Path: dir.Log(), BoltOptions: options})
		return err
	})
	if err != nil {
		return nil, openError(dir.Log(), err)
	}
	if !walk.inSegments {
		return log, nil
	}

	if err = log.openSegments(wal.OpenReadOnly); err != nil {
		err = segmentsError{err}
	}
	if log.segments == nil {
		return nil, errors.Join(err, log.bolt.Close())
	}
	return log, err
}
