package raftfsm

import (
	"slices"

	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

// leaseReader reads the parts of leased tasks that only the state file has. It opens the file on
// first use.
type leaseReader struct {
	store   *store.Store
	view    *store.View
	results map[task.ID][]byte // parent results, cached so that their children share one copy
}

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

// complete fills in the values of a task's journal, the results of its parents and a small payload.
// It leaves a large payload to Node.ReadPayloads.
func (r *leaseReader) complete(l *task.Leased) (err error) {
	if l.PayloadOnDisk {
		if err = r.open(); err != nil {
			return err
		}
		if l.Payload, l.Unread, err = r.view.LeasedPayload(l, task.InlinePayload); err != nil {
			return err
		}
		l.PayloadOnDisk = l.Unread > 0
	}
	if l.Journal != nil && slices.ContainsFunc(l.Journal.Entries, func(e task.JournalEntry) bool { return e.OnDisk }) {
		if err = r.open(); err != nil {
			return err
		}
		if err = r.view.JournalValues(l.ID, l.Journal.Entries); err != nil {
			return err
		}
	}
	for i := range l.Parents {
		if p := &l.Parents[i]; p.ResultOnDisk {
			if p.Result, err = r.result(p.ID); err != nil {
				return err
			}
			p.ResultOnDisk = false
		}
	}
	return nil
}

func (r *leaseReader) result(parent task.ID) ([]byte, error) {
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
