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
	distinct := slices.CompactFunc(slices.Clone(all), func(a, b match) bool { return a.compare(b.key) == 0 })
	distinct, more = page(distinct, q.Bytes, q.Last)
	for _, f := range distinct {
		if r, ok := readAny(all, f.key); ok {
			records = append(records, r)
		}
	}
	return records, more, nil
}

// readAny returns the first intact record with the key k among the sorted matches.
func readAny(all []match, k key) (Record, bool) {
	i, _ := slices.BinarySearchFunc(all, k, match.compare)
	for ; i < len(all) && all[i].compare(k) == 0; i++ {
		f := all[i]
		if data, err := f.in.read(f.entry); err == nil {
			return Record{Task: f.task, Token: f.token, Attempt: f.attempt, Sequence: f.sequence, Data: data}, true
		}
	}
	return Record{}, false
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
	add := func(_ int, e entry) error {
		if e.task == q.Task && e.compare(behind) > 0 && s.holds(e) && (q.Attempt == 0 || e.attempt == q.Attempt) {
			all = append(all, match{e, s})
		}
		return nil
	}
	if s.sealed {
		entries, sorted, err := s.around(behind)
		if err != nil {
			return nil, err
		}
		if sorted {
			for i, e := range entries {
				_ = add(i, e)
			}
			return all, nil
		}
	}
	err := s.each(add)
	return all, err
}

// margin is the number of entries on either side of a task's that around returns.
const margin = 2

// around returns the index entries of a task that follow behind, with a margin of other entries. It
// reports false if they are out of order. A damaged key misleads the search to its own position, so
// the entries that were asked for may then be elsewhere.
func (s *segment) around(behind key) (entries []entry, sorted bool, err error) {
	from := sort.Search(s.count, func(i int) bool {
		e, failed := s.index(i, 1)
		err = cmp.Or(err, failed)
		return failed != nil || e[0].compare(behind) > 0
	})

	later := 0
	for from = max(from-margin, 0); err == nil && from < s.count; from += indexPart {
		var part []entry
		part, err = s.index(from, indexPart)
		for _, e := range part {
			if n := len(entries); e.task == 0 || (n > 0 && entries[n-1].compare(e.key) > 0) {
				return nil, false, nil
			}
			entries = append(entries, e)
			if e.task > behind.task {
				later++
			}
			if later == margin {
				return entries, true, nil
			}
		}
	}
	return entries, true, err
}
