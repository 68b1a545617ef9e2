package outbox

import (
	"context"
	"hash/maphash"
	"iter"
	"math"
	"slices"
	"time"
)

// index keeps a backlog up to date with the table. The table has no index on keys or states, so the
// relay reads each row once, and after that only looks up given positions. Its other reads have a
// fixed rate; see sweep.
//
// Invariant: after refresh, if the backlog has a row that still exists, it also has every row with
// a lower position that was committed before that row became visible. It may have rows that no
// longer exist, and old versions of rows. Claiming them fails, and corrects them.
//
// Two rules keep the invariant. A row is added only by the following reads, and never by a lookup
// of known rows:
//
//   - readTail continues after the last known row, in a statement that proves that this row still
//     exists. SQLite reuses a position only once all rows from there on are deleted, so nothing new
//     can hide before such a row.
//   - readGaps runs after readTail, and reads the skipped positions that a transaction in
//     PostgreSQL may still commit.
type index struct {
	backlog
	relay *Relay
	table dialect
	seed  maphash.Seed
	gaps  gaps
	sweep sweep

	partial   bool  // the table may have rows after the last entry
	unchecked bool  // readTail has added rows since the last check
	readTo    int64 // the last position that readTail has added
	end       int64 // the table's highest position at the last check
	checkedAt time.Time
}

// refresh reads new rows until they fill a batch or the table ends.
func (x *index) refresh(ctx context.Context) error {
	if err := x.sweepIfDue(ctx); err != nil {
		return err
	}
	for x.partial = true; x.partial && !x.hasFullBatch(time.Now()); {
		if err := x.readTail(ctx); err != nil {
			return err
		}
	}
	if x.rows.len == 0 || !x.unchecked && time.Since(x.checkedAt) < x.relay.PollInterval {
		return nil
	}
	now := time.Now()
	if err := x.readGaps(ctx); err != nil {
		return err
	}
	if err := x.readBounds(ctx); err != nil {
		return err
	}
	x.unchecked, x.checkedAt = false, now
	return nil
}

// readTail adds a page of rows after the last entry that still exists.
func (x *index) readTail(ctx context.Context) error {
	for n := 1; ; n = min(2*n, outboxBatch) {
		last, after := x.rows.last(), int64(math.MinInt64)
		if last != nil {
			after = last.position
		}
		x.gaps.dropAfter(after)
		page, err := x.readPage(ctx, after, outboxBatch, true)
		if err != nil {
			return err
		}
		if last == nil {
			x.append(after, page, len(page) == outboxBatch)
			return nil
		}
		if len(page) > 0 && page[0].position == last.position && page[0].id == last.id {
			x.append(after, page[1:], len(page) == outboxBatch)
			return nil
		}
		x.remove(last)
		var earlier []*entry // are probably gone too
		for e := x.rows.last(); e != nil && len(earlier) < n; e = x.rows.before(e.position) {
			earlier = append(earlier, e)
		}
		if _, err := x.verify(ctx, earlier); err != nil {
			return err
		}
	}
}

func (x *index) append(after int64, page []record, partial bool) {
	for _, r := range page {
		if r.position > after+1 && x.table.commitsLate() {
			x.gaps.add(after+1, r.position-1)
		}
		x.add(r, 0)
		after = r.position
		x.readTo = r.position
		x.unchecked = true
	}
	x.partial = partial
}

// readBounds reads the table's lowest and highest positions.
func (x *index) readBounds(ctx context.Context) error {
	table := x.relay.Table.Quoted()
	bounds, err := x.positions(ctx, "SELECT p FROM (SELECT min(position) AS p FROM "+table+" UNION ALL SELECT max(position) FROM "+table+
		") AS bounds WHERE p IS NOT NULL")
	if err != nil || len(bounds) == 0 {
		return err
	}
	x.end = slices.Max(bounds)
	if x.rows.at(slices.Min(bounds)) == nil {
		x.rewind(slices.Min(bounds))
	}
	return nil
}

// rewind handles a row that the backlog lacks. Unless readGaps will find it, rewind drops the
// entries from its position on, so that readTail reads them again. Such a row can have a position
// that SQLite has reused, or come from a restarted sequence or from an insert that sets the
// position.
func (x *index) rewind(position int64) {
	if x.gaps.contain(position) {
		return
	}
	for e := x.rows.from(position); e != nil; e = x.rows.from(position) {
		x.remove(e)
		x.partial = true
	}
}

// verify looks up known rows without their tasks, and reloads those that differ. It reports whether
// an error has been cleared.
func (x *index) verify(ctx context.Context, entries []*entry) (cleared bool, err error) {
	found, err := x.lookUp(ctx, positionsOf(entries), false)
	if err != nil {
		return false, err
	}
	return x.compare(ctx, entries, found)
}

// compare is like verify, given the rows that have been read in place of the entries.
func (x *index) compare(ctx context.Context, entries []*entry, found []record) (cleared bool, err error) {
	var changed []*entry
	for e, r := range x.match(entries, found) {
		if r.version != e.version {
			changed, cleared = append(changed, e), cleared || e.state != waiting && r.state == waiting
		}
	}
	return cleared, x.reload(ctx, changed, 0)
}

// reload replaces entries with their current rows, which sleep for at least the given time.
func (x *index) reload(ctx context.Context, entries []*entry, sleep time.Duration) error {
	found, err := x.lookUp(ctx, positionsOf(entries), true)
	if err != nil {
		return err
	}
	for _, r := range x.match(entries, found) {
		x.add(r, sleep)
	}
	return nil
}

// match yields each entry with its row, and removes the entries that have none.
func (x *index) match(entries []*entry, found []record) iter.Seq2[*entry, record] {
	byPosition := make(map[int64]record, len(found))
	for _, r := range found {
		byPosition[r.position] = r
	}
	return func(yield func(*entry, record) bool) {
		for _, e := range entries {
			if r, ok := byPosition[e.position]; !ok || r.id != e.id {
				x.remove(e)
			} else if !yield(e, r) {
				return
			}
		}
	}
}

// add puts a row that was read with its task into the backlog. The row sleeps until its retry is
// due, and for at least the given time.
func (x *index) add(r record, sleep time.Duration) {
	queue, keys := r.route(x.seed)
	if (r.state == noRoom || r.state == oversized) && !x.once { // a relay of version 0.7.0 may have set a long backoff
		r.dueIn = min(r.dueIn, outboxProbe)
	}
	e := &entry{position: r.position, id: r.id, version: r.version, task: maphash.String(x.seed, r.task), keys: keys}
	x.put(e, queue, max(r.dueIn, sleep), time.Now())
}

// markEdited marks the claimed rows whose tasks have changed since they were read.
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
