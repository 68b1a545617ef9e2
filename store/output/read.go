package output

import (
	"cmp"
	"slices"
	"sort"
	"time"
)

// A task's records can be in any segment, which is a file of records with an index. Read first
// collects the task's index entries from all segments (find), then sorts them and selects a page,
// and only then reads the data of that page.
//
// A sealed segment receives no more records, and its index is sorted by key, so find searches that
// index by bisection. The index has no checksum. If its entries turn out to be out of order, find
// reads the whole index instead.

// Query selects records of a task.
type Query struct {
	Task    uint64
	Attempt uint32 // 0 selects all attempts
	// Token and Sequence identify the record after which to start, by the fencing token of its
	// lease and its number within that lease. Zeros start at the first record.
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
		all, err = segment.find(all, &q)
		if err != nil {
			return nil, false, err
		}
	}

	// Records can be duplicated, because a worker resends them if it gets no response. They can
	// also be out of order, because a worker with an earlier lease may still be writing.
	slices.SortStableFunc(all, func(a, b match) int { return a.compare(b.key) })
	sameKey := func(a, b match) bool { return a.compare(b.key) == 0 }
	distinct := slices.CompactFunc(slices.Clone(all), sameKey)
	selected, more := page(distinct, q.Bytes, q.Last)

	// The duplicates are still in all, where they can replace a damaged record.
	for _, m := range selected {
		if record, ok := readAny(all, m.key); ok {
			records = append(records, record)
		}
	}
	return records, more, nil
}

// readAny returns the first intact record with the key k among the sorted matches.
func readAny(all []match, k key) (Record, bool) {
	first, _ := slices.BinarySearchFunc(all, k, match.compare)
	for _, m := range all[first:] {
		if m.compare(k) != 0 {
			break
		}
		data, err := m.in.read(m.entry)
		if err != nil {
			continue
		}
		return Record{
			Task:     m.task,
			Token:    m.token,
			Attempt:  m.attempt,
			Sequence: m.sequence,
			Data:     data,
		}, true
	}
	return Record{}, false
}

// page returns the first or last records whose data fits in bytes, but at least one, and reports
// whether any were left out.
func page(all []match, bytes int, last bool) ([]match, bool) {
	for taken := range all {
		next := taken
		if last {
			next = len(all) - 1 - taken
		}
		bytes -= int(all[next].size)
		if fits := bytes >= 0; fits || taken == 0 {
			continue
		}

		if last {
			return all[next+1:], true
		}
		return all[:next], true
	}
	return all, false
}

// find appends the segment's records that q selects to all.
func (s *segment) find(all []match, q *Query) ([]match, error) {
	after := key{task: q.Task, token: q.Token, sequence: q.Sequence}
	collect := func(e entry) {
		inRange := e.task == q.Task && e.compare(after) > 0
		ofAttempt := q.Attempt == 0 || e.attempt == q.Attempt
		if inRange && ofAttempt && s.locatesRecord(e) {
			all = append(all, match{entry: e, in: s})
		}
	}

	if s.sealed {
		entries, sorted, err := s.around(after)
		if err != nil {
			return nil, err
		}
		if sorted {
			for _, e := range entries {
				collect(e)
			}
			return all, nil
		}
	}

	// The index is in file order, or it is damaged.
	err := s.each(func(_ int, e entry) error {
		collect(e)
		return nil
	})
	return all, err
}

// margin is the number of additional index entries that around reads on either side.
const margin = 2

// around returns the index entries of a task that follow the key after, with a margin of other
// entries on either side. It reports false if the entries are out of order.
//
// The margin is there to detect damage. A damaged key can mislead the binary search, which then
// ends next to that key, while the requested entries are elsewhere in the index.
func (s *segment) around(after key) (entries []entry, sorted bool, err error) {
	start, err := s.searchIndex(after)
	if err != nil {
		return nil, false, err
	}

	ofLaterTasks := 0
	for from := max(start-margin, 0); from < s.count; from += indexPart {
		part, err := s.index(from, indexPart)
		if err != nil {
			return nil, false, err
		}
		for _, e := range part {
			outOfOrder := len(entries) > 0 && entries[len(entries)-1].compare(e.key) > 0
			if outOfOrder || e.task == 0 { // no task has the ID 0
				return nil, false, nil
			}

			entries = append(entries, e)
			if e.task > after.task {
				ofLaterTasks++
			}
			if ofLaterTasks == margin {
				return entries, true, nil
			}
		}
	}
	return entries, true, nil
}

// searchIndex returns the position of the first index entry of a sealed segment whose key is
// greater than after.
func (s *segment) searchIndex(after key) (position int, err error) {
	position = sort.Search(s.count, func(i int) bool {
		probed, readErr := s.index(i, 1 /* most */)
		if readErr != nil {
			err = cmp.Or(err, readErr)
			return true
		}
		return probed[0].compare(after) > 0
	})
	return position, err
}
