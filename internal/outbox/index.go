package outbox

import (
	"context"
	"hash/maphash"
	"iter"
	"math"
	"slices"
	"time"
)

// index keeps a backlog, the relay's copy in memory of the outbox table, up to date. A row is a row
// of the table, and an entry is what the backlog remembers of a row. Both are ordered by the
// position column, which the database assigns on insert.
//
// The table has no database index on keys or states, so searching it for each batch would be slow.
// The relay instead reads each row once, and after that only looks up given positions. To notice
// changes that others make, it also rereads rows at a fixed rate (sweep.go).
//
// Invariant: after refresh, the backlog lacks no predecessor of a row that it has. A predecessor of
// row R is a row with a lower position that was committed before R became visible. The invariant
// covers only rows that still exist. The backlog may also have deleted rows and old versions of
// rows, and the relay corrects such an entry when it tries to claim the row.
//
// To keep the invariant, only two reads add rows to the backlog. A lookup of known rows never adds
// one.
//
//   - readTail continues after the last known row, in a statement that proves that this row still
//     exists. SQLite reuses a position only once all rows from there on are deleted, so no new row
//     can appear before a row that still exists.
//   - readGaps runs after readTail, and reads the skipped positions at which a transaction in
//     PostgreSQL may still commit a row.
//
// For example, in PostgreSQL:
//
//	database                           relay
//	row 7 is inserted, not committed
//	row 8 is inserted and committed    readTail adds 8, and notes the gap at 7
//	                                   readGaps finds nothing
//	row 7 is committed
//	row 9 is inserted and committed    readTail adds 9
//	                                   readGaps adds 7
//
// Row 7 is not a predecessor of row 8, so 8 may be sent first. It is a predecessor of row 9. The
// statement that sees 9 runs after the commit of 7, so the readGaps that follows cannot miss 7.
type index struct {
	backlog
	relay *Relay
	table dialect
	seed  maphash.Seed // for the hashes of keys and tasks
	gaps  gaps         // skipped positions at which a row may still be committed
	sweep sweep

	hasUnreadRows   bool      // the table may have rows after the last entry
	addedSinceCheck bool      // readTail has added rows since checkedAt
	readTo          int64     // the last position that readTail has added
	highestPosition int64     // the table's highest position as of checkedAt
	checkedAt       time.Time // when refresh last ran readGaps and readBounds
}

// refresh reads new rows until they fill a batch or the table ends.
func (x *index) refresh(ctx context.Context) error {
	if err := x.sweepIfDue(ctx); err != nil {
		return err
	}

	x.hasUnreadRows = true
	for x.hasUnreadRows && !x.hasFullBatch(time.Now()) {
		if err := x.readTail(ctx); err != nil {
			return err
		}
	}

	if x.rows.len == 0 {
		return nil
	}

	// A new row may have to wait for an earlier row that readTail skipped, so the skipped positions
	// are read before any new row is sent. Without new rows, once per poll interval is enough.
	checkIsDue := x.addedSinceCheck || time.Since(x.checkedAt) >= x.relay.PollInterval
	if !checkIsDue {
		return nil
	}

	now := time.Now()
	if err := x.readGaps(ctx); err != nil {
		return err
	}
	if err := x.readBounds(ctx); err != nil {
		return err
	}
	x.addedSinceCheck = false
	x.checkedAt = now
	return nil
}

// readTail adds a page of rows after the last entry whose row still exists.
//
// The page starts at the last entry's own position, so the same statement shows whether that row
// exists. If it is gone, readTail removes the entry and tries again from an earlier one.
func (x *index) readTail(ctx context.Context) error {
	toVerify := 1 // how many earlier entries to verify if the last row is gone
	for {
		last := x.rows.last()
		after := int64(math.MinInt64)
		if last != nil {
			after = last.position
		}
		x.gaps.dropAfter(after)

		page, err := x.readPage(ctx, after, maxBatchRows, true /* tasks */)
		if err != nil {
			return err
		}
		partial := len(page) == maxBatchRows
		if last == nil {
			x.appendPage(after, page, partial)
			return nil
		}
		lastExists := len(page) > 0 && page[0].position == last.position && page[0].id == last.id
		if lastExists {
			x.appendPage(after, page[1:], partial)
			return nil
		}

		// The last row is gone, so those before it are probably gone too. Each round verifies twice
		// as many of them.
		x.remove(last)
		var earlier []*entry
		previous := x.rows.last()
		for previous != nil && len(earlier) < toVerify {
			earlier = append(earlier, previous)
			previous = x.rows.before(previous.position)
		}
		if _, err := x.verify(ctx, earlier); err != nil {
			return err
		}
		toVerify = min(2*toVerify, maxBatchRows)
	}
}

// appendPage adds a page of rows that follow the position after, and notes the skipped positions
// that may still be committed. partial means that the table may have more rows after the page.
func (x *index) appendPage(after int64, page []record, partial bool) {
	for _, row := range page {
		skipsPositions := row.position > after+1
		if skipsPositions && x.table.commitsLate() {
			x.gaps.add(after+1, row.position-1)
		}
		x.add(row, 0 /* sleep */)
		after = row.position
		x.readTo = row.position
		x.addedSinceCheck = true
	}
	x.hasUnreadRows = partial
}

// readBounds reads the table's lowest and highest positions. If the backlog lacks the lowest, a row
// has appeared behind the position from which readTail continues, and rewind recovers it.
func (x *index) readBounds(ctx context.Context) error {
	table := x.relay.Table.Quoted()
	query := "SELECT p FROM (SELECT min(position) AS p FROM " + table +
		" UNION ALL SELECT max(position) FROM " + table + ") AS bounds WHERE p IS NOT NULL"
	bounds, err := x.positions(ctx, query)
	if err != nil || len(bounds) == 0 {
		return err
	}

	x.highestPosition = slices.Max(bounds)
	lowest := slices.Min(bounds)
	if x.rows.at(lowest) == nil {
		x.rewind(lowest)
	}
	return nil
}

// rewind handles a row that the backlog lacks although readTail has passed its position. That
// happens if SQLite reuses a position, a sequence is restarted, or an insert sets the position.
//
// Unless readGaps will find the row, rewind drops the entries from its position on, so that
// readTail reads them again.
func (x *index) rewind(position int64) {
	if x.gaps.contain(position) {
		return
	}
	for e := x.rows.from(position); e != nil; e = x.rows.from(position) {
		x.remove(e)
		x.hasUnreadRows = true
	}
}

// verify brings entries up to date with their rows. It reads the rows without the task column, and
// then reloads only those that have changed. It reports whether the error of a rejected row has
// been cleared, as an operator does to have the row sent again.
func (x *index) verify(ctx context.Context, entries []*entry) (cleared bool, err error) {
	found, err := x.lookUp(ctx, positionsOf(entries), false /* tasks */)
	if err != nil {
		return false, err
	}
	return x.reloadChanged(ctx, entries, found)
}

// reloadChanged is like verify, for a caller that has already read the entries' rows into found.
func (x *index) reloadChanged(
	ctx context.Context, entries []*entry, found []record,
) (cleared bool, err error) {
	var changed []*entry
	for known, row := range x.pairWithRows(entries, found) {
		if row.version != known.version {
			changed = append(changed, known)
			errorCleared := known.state != waiting && row.state == waiting
			cleared = cleared || errorCleared
		}
	}
	return cleared, x.reload(ctx, changed, 0 /* sleep */)
}

// reload replaces entries with their current rows, and removes the entries whose rows are gone. The
// reloaded rows are not sent before sleep has passed.
func (x *index) reload(ctx context.Context, entries []*entry, sleep time.Duration) error {
	found, err := x.lookUp(ctx, positionsOf(entries), true /* tasks */)
	if err != nil {
		return err
	}
	for _, row := range x.pairWithRows(entries, found) {
		x.add(row, sleep)
	}
	return nil
}

// pairWithRows yields each entry with its row, and removes the entries that have none.
func (x *index) pairWithRows(entries []*entry, found []record) iter.Seq2[*entry, record] {
	byPosition := make(map[int64]record, len(found))
	for _, row := range found {
		byPosition[row.position] = row
	}

	return func(yield func(*entry, record) bool) {
		for _, known := range entries {
			row, ok := byPosition[known.position]
			if !ok || row.id != known.id {
				x.remove(known)
				continue
			}
			more := yield(known, row)
			if !more {
				return
			}
		}
	}
}

// add puts a row that was read with its task into the backlog. The row is not sent before its retry
// is due, nor before sleep has passed.
func (x *index) add(row record, sleep time.Duration) {
	// A row that was refused for lack of capacity needs no backoff, because its lane limits the
	// retries. A long one that is stored nevertheless is cut short.
	lackedCapacity := row.state == noRoom || row.state == oversized
	if lackedCapacity && !x.once {
		row.dueIn = min(row.dueIn, probeInterval)
	}

	added := &entry{
		position: row.position,
		id:       row.id,
		version:  row.version,
		task:     row.task.hash,
		keys:     row.task.keys,
		size:     uint32(row.size),
	}
	x.put(added, row.task.queue, max(row.dueIn, sleep), time.Now())
}

// markEdited marks the claimed rows whose tasks have changed since they were read. Such a row may
// have other keys than those by which it was ordered, so it is not sent in this batch.
func (x *index) markEdited(entries []*entry, claimed map[string]*outboxRow) {
	for _, e := range entries {
		if row := claimed[e.id]; row != nil {
			row.edited = maphash.String(x.seed, row.task) != e.task
		}
	}
}

func positionsOf(entries []*entry) []int64 {
	positions := make([]int64, len(entries))
	for i, e := range entries {
		positions[i] = e.position
	}
	return positions
}
