package task

import (
	"cmp"
	"math"
	"slices"
)

// This file lists and counts live tasks, those that have not finished or been deleted. There may be
// millions, and no log entry can be applied while the machine is being read. A ListFilter therefore
// bounds the work of one call, and the call returns a cursor from which the next one continues.
//
// The scan itself is View.search, in search_view.go.

// ListFilter selects live tasks. Zero fields select all.
type ListFilter struct {
	Queue    string
	Kind     string
	States   []State
	Worker   string // selects the tasks that this worker is running
	QuietFor Time   // selects running tasks without progress since this time
	Batch    ID
	Label    Label // required label; ignored if its key is empty
	After    ID    // only higher IDs; the cursor of a forward listing
	Limit    int   // maximum tasks to return
	Bytes    int   // List also stops once it has copied this much; 0 is unlimited
	Scan     int   // maximum tasks to examine; a task skipped by queue, kind or state counts as a fraction

	Within []string // only queues that match one of these patterns; nil matches all

	Below       ID   // only lower IDs; 0 is unbounded
	Backwards   bool // list in descending order, with Below as the cursor
	OmitPayload bool // don't copy payloads
}

// List returns the live tasks that match f, in ascending or descending ID order. It also returns
// the cursor from which to continue, or 0 if no tasks remain.
func (v View) List(f ListFilter) ([]Task, ID) {
	var out []Task
	copied := 0
	cursor := v.forEachMatch(&f, func(r *record) {
		out = append(out, v.listed(r, &f))
		copied += len(out[len(out)-1].Payload) + len(v.m.coldBytes(r))
		if f.Bytes > 0 && copied >= f.Bytes {
			f.Limit = len(out) // end the scan after this task
		}
	})
	return out, cursor
}

// Count returns how many tasks List would return if it had no limit, and its cursor. It copies none
// of them.
func (v View) Count(f ListFilter) (n uint64, cursor ID) {
	f.Limit = math.MaxInt
	cursor = v.forEachMatch(&f, func(*record) { n++ })
	return n, cursor
}

// forEachMatch calls visit for the tasks that match f until it has reached f.Limit, and returns the
// cursor from which to continue. visit may lower f.Limit to stop early.
func (v View) forEachMatch(f *ListFilter, visit func(r *record)) (cursor ID) {
	visited := 0
	return v.search(&Search{ListFilter: *f}, func(r *record) bool {
		visited++
		visit(r)
		return visited < f.Limit
	})
}

// runningBetween returns the running tasks with IDs strictly between after and below, in ascending
// order, without scanning waiting tasks. It returns false if more than limit tasks are running in
// total. A below or limit of 0 is unbounded.
func (v View) runningBetween(after, below ID, limit int) ([]slot, bool) {
	n := 0
	for _, s := range v.m.sessions.all[1:] {
		if s != nil {
			n += int(s.running)
		}
	}
	if limit != 0 && n > limit {
		return nil, false
	}
	found := make([]slot, 0, n)
	for _, s := range v.m.sessions.all[1:] {
		if s == nil {
			continue
		}
		// Each worker session has a linked list of the tasks that it is running.
		for i := s.head; i != 0; i = v.m.tasks.At(i).next {
			if id := v.m.tasks.At(i).id; id > after && (below == 0 || id < below) {
				found = append(found, i)
			}
		}
	}
	slices.SortFunc(found, func(a, b slot) int {
		return cmp.Compare(v.m.tasks.At(a).id, v.m.tasks.At(b).id)
	})
	return found, true
}

// listed returns the copy of a task for a listing, without the payload if f omits it.
func (v View) listed(r *record, f *ListFilter) Task {
	if !f.OmitPayload {
		return v.view(r)
	}
	withoutPayload := *r
	withoutPayload.payload = 0
	t := v.view(&withoutPayload)
	t.PayloadOnDisk = false // omitted on request, so the caller must not read it from disk
	return t
}

// matches reports whether a task meets the filter's conditions on batch, worker, label and
// progress. The caller checks the other conditions.
func (v View) matches(r *record, f *ListFilter) bool {
	if f.Batch != 0 && v.m.batchOf(r) != f.Batch {
		return false
	}
	if f.Worker != "" && (r.state != Running || v.m.sessions.all[r.owner].worker != f.Worker) {
		return false
	}
	if f.Label.Key != "" && !v.hasLabel(r, f.Label) {
		return false
	}
	if f.QuietFor == 0 {
		return true
	}
	return r.state == Running && v.m.lastProgress(r) < f.QuietFor
}
