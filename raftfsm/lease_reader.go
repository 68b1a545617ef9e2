package raftfsm

import (
	"slices"

	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

// leaseReader reads the missing data of leased tasks, which have been assigned to a worker, before
// they are sent to that worker (hydrator.go). The state machine does not keep all of a task's data
// in memory. A task's payload, the values in its journal (the record of its earlier steps) and the
// results of its parents (the tasks that it depends on) may be only in the state file.
//
// A leaseReader opens a view of the file on first use, and must be closed.
type leaseReader struct {
	store   *store.Store
	view    *store.View        // nil until it is needed
	results map[task.ID][]byte // parent results, cached so that their children share one copy
}

// open sets r.view, unless it is set already.
func (r *leaseReader) open() (err error) {
	if r.view == nil {
		r.view, err = r.store.View()
	}
	return err
}

func (r *leaseReader) close() {
	if r.view != nil {
		r.view.Close()
	}
}

// complete fills in the parts of a leased task that are only on disk.
func (r *leaseReader) complete(leased *task.Leased) error {
	if err := r.fillPayload(leased); err != nil {
		return err
	}
	if err := r.fillJournal(leased); err != nil {
		return err
	}
	return r.fillParentResults(leased)
}

// fillPayload reads a payload of up to task.InlinePayload bytes. A larger payload is not read: its
// size is stored in leased.Unread and PayloadOnDisk stays set, so that Node.ReadPayloads reads it
// when the task is sent.
func (r *leaseReader) fillPayload(leased *task.Leased) (err error) {
	if !leased.PayloadOnDisk {
		return nil
	}
	if err := r.open(); err != nil {
		return err
	}
	leased.Payload, leased.Unread, err = r.view.LeasedPayload(leased, task.InlinePayload)
	if err != nil {
		return err
	}
	leased.PayloadOnDisk = leased.Unread > 0
	return nil
}

// fillJournal reads the values of the journal entries that are marked OnDisk.
func (r *leaseReader) fillJournal(leased *task.Leased) error {
	onDisk := func(entry task.JournalEntry) bool { return entry.OnDisk }
	if leased.Journal == nil || !slices.ContainsFunc(leased.Journal.Entries, onDisk) {
		return nil
	}
	if err := r.open(); err != nil {
		return err
	}
	return r.view.JournalValues(leased.ID, leased.Journal.Entries)
}

func (r *leaseReader) fillParentResults(leased *task.Leased) (err error) {
	for i := range leased.Parents {
		parent := &leased.Parents[i]
		if !parent.ResultOnDisk {
			continue
		}
		if parent.Result, err = r.loadResult(parent.ID); err != nil {
			return err
		}
		parent.ResultOnDisk = false
	}
	return nil
}

// loadResult returns a parent's result, which it reads from the state file only once.
func (r *leaseReader) loadResult(parent task.ID) ([]byte, error) {
	if result, ok := r.results[parent]; ok {
		return result, nil
	}

	if err := r.open(); err != nil {
		return nil, err
	}
	result, err := r.view.ParentResult(parent)
	if err != nil {
		return nil, err
	}

	if r.results == nil {
		r.results = map[task.ID][]byte{}
	}
	r.results[parent] = result
	return result, nil
}
