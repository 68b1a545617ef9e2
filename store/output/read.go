package output

import (
	"cmp"
	"slices"
	"sort"
	"time"
)

// Query selects records of a task.
type Query struct {
	Task    uint64
	Attempt uint32 // 0 selects all attempts
	// Token and Sequence identify the record after which to start. Zeros start at the first record.
	Token    uint64
	Sequence uint32
	// Bytes limits the data returned, except that at least one record is returned. If Last is set,
	// the last records are returned instead of the first.
	Bytes int
	Last  bool
	// Since is a time before which the task wrote no output. Older segments are skipped.
	Since time.Time
}

// match is a record that a query selects, with its segment.
type match struct {
	entry
	in *segment
}

// Read returns the selected records, ordered by lease and sequence number and without duplicates,
// and reports whether there are more. It omits damaged records.
func (s *Store) Read(q Query) (records []Record, more bool, err error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	var all []match
	for _, segment := range s.segments {
		if segment.until.Before(q.Since) {
			continue
		}
		if all, err = segment.find(all, &q); err != nil {
			return nil, false, err
		}
	}
	// Records can be duplicated, because a worker resends them if it gets no response. They can
	// also be out of order, because a worker with an earlier lease may still be writing.
	slices.SortStableFunc(all, func(a, b match) int { return a.compare(b.key) })
	all = slices.CompactFunc(all, func(a, b match) bool { return a.compare(b.key) == 0 })
	all, more = page(all, q.Bytes, q.Last)
	for _, f := range all {
		data, err := f.in.read(f.entry)
		if err != nil {
			continue
		}
		records = append(records, Record{Task: f.task, Token: f.token, Attempt: f.attempt, Sequence: f.sequence, Data: data})
	}
	return records, more, nil
}

// page returns the first or last records whose data fits in bytes, but at least one, and reports
// whether any were left out.
func page(all []match, bytes int, last bool) ([]match, bool) {
	for n := range all {
		at := n
		if last {
			at = len(all) - 1 - n
		}
		bytes -= int(all[at].size)
		if bytes >= 0 || n == 0 {
			continue
		}
		if last {
			return all[at+1:], true
		}
		return all[:at], true
	}
	return all, false
}

// find appends the segment's records that q selects to all.
func (s *segment) find(all []match, q *Query) ([]match, error) {
	behind := key{task: q.Task, token: q.Token, sequence: q.Sequence}
	add := func(e entry) {
		if e.size > 0 && (q.Attempt == 0 || e.attempt == q.Attempt) {
			all = append(all, match{e, s})
		}
	}
	if !s.sealed {
		for _, e := range s.entries {
			if e.task == q.Task && e.compare(behind) > 0 {
				add(e)
			}
		}
		return all, nil
	}
	var failed error
	from := sort.Search(s.count, func(i int) bool {
		e, err := s.index(i, 1)
		if err != nil {
			failed = cmp.Or(failed, err)
			return true
		}
		return e[0].compare(behind) > 0
	})
	for ; failed == nil && from < s.count; from += indexPart {
		var part []entry
		part, failed = s.index(from, indexPart)
		for _, e := range part {
			if e.task != q.Task {
				return all, nil
			}
			add(e)
		}
	}
	return all, failed
}
