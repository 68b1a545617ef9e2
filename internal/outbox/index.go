package outbox

import (
	"context"
	"fmt"
	"hash/maphash"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/rowlock/rowlock/internal/taskfile"
)

// The states of a row. A row that waits for an operator has none, and is not indexed.
const (
	backingOff = 1 + iota // rejected, and its retry is not due
	retryDue
	ready // new, interrupted, or cleared by an operator
	states
)

// key is the hash of a queue's singleton key or unique key. A collision only orders two rows that need no order.
type key uint64

// entry is what a relay remembers of a row.
type entry struct {
	position int64
	id       string
	keys     []key
	version  int64 // tries*states + the state, which increases when a relay changes the row or its retry becomes due
	hash     int64 // of the position
	busy     bool  // another relay had the row when this one tried to claim it
}

func (e *entry) state() int64 { return e.version % states }

// index is a relay's copy of the positions, keys and states of the rows. The table has no index on keys, so without it every batch would
// have to parse all rows that wait. With it, the database only computes a checksum over them, and the relay reads what has changed.
//
// Invariant: after refresh, if the index has a row, it also has every row with a lower position that was committed before that row became
// visible, unless that row has been deleted or waits for an operator. It may also have rows that no longer exist.
type index struct {
	relay   *Relay
	table   dialect
	seed    maphash.Seed
	entries []entry // in order of position
	partial bool    // the table may have rows after the last entry
}

// refresh reads until the index has a batch of new rows or all rows, and then compares the whole index with the table. The comparison
// comes last because in PostgreSQL a transaction can commit a position that has already been passed.
func (x *index) refresh(ctx context.Context) error {
	for x.partial = true; x.partial && len(slices.Concat(nextBatch(x.entries, ready)...)) < outboxBatch; {
		for pages := 1 + len(x.entries)/outboxBatch; pages > 0 && x.partial; pages-- { // doubling keeps the cost of nextBatch linear
			page, err := x.read(ctx, x.before(len(x.entries)), math.MaxInt64)
			if err != nil {
				return err
			}
			x.entries, x.partial = append(x.entries, page...), len(page) == outboxBatch
		}
	}
	if len(x.entries) == 0 {
		x.entries = nil // frees the memory of a past backlog
		return nil
	}
	return x.reconcile(ctx, 0, len(x.entries))
}

// before returns the position that precedes the range of entry i.
func (x *index) before(i int) int64 {
	if i == 0 {
		return math.MinInt64
	}
	return x.entries[i-1].position
}

// reconcile updates entries[from:to], and finds the changes by bisection. It takes the upper half first, so that a row is read no later
// than the rows before it are checked.
func (x *index) reconcile(ctx context.Context, from, to int) error {
	after, last := x.before(from), x.entries[to-1].position
	same, err := x.matches(ctx, after, x.entries[from:to])
	if same || err != nil {
		return err
	}
	if to-from > outboxBatch/2 {
		middle := (from + to) / 2
		if err := x.reconcile(ctx, middle, to); err != nil {
			return err
		}
		return x.reconcile(ctx, from, middle)
	}
	page, err := x.read(ctx, after, last)
	if err != nil {
		return err
	}
	if len(page) == outboxBatch { // the range may have more rows, and the index must have no gap
		to, x.partial = len(x.entries), true
	}
	x.entries = slices.Replace(x.entries, from, to, page...)
	return nil
}

// matches reports whether entries are exactly the rows from after to the last entry. It also compares the last ID, because SQLite reuses
// a position once all higher ones have been deleted.
func (x *index) matches(ctx context.Context, after int64, entries []entry) (bool, error) {
	sql, last := x.table.expressions(), entries[len(entries)-1]
	rows, err := x.relay.query(ctx, fmt.Sprintf("SELECT count(*), sum(%s), sum(%s), (SELECT %s FROM %s WHERE position = %d) FROM %s",
		sql.version(), sql.hash, sql.id, x.relay.Table.Quoted(), last.position, x.between(after, last.position)))
	if err != nil {
		return false, err
	}
	var versions, hashes int64
	for i := range entries {
		versions, hashes = versions+entries[i].version, hashes+entries[i].hash
	}
	return slices.Equal(rows[0], []string{fmt.Sprint(len(entries)), fmt.Sprint(versions), fmt.Sprint(hashes), last.id}), nil
}

// read returns the first rows in the range (after, last].
func (x *index) read(ctx context.Context, after, last int64) ([]entry, error) {
	sql := x.table.expressions()
	rows, err := x.relay.query(ctx, fmt.Sprintf("SELECT position, %s, %s, %s, %s, error FROM %s ORDER BY position LIMIT %d",
		sql.version(), sql.hash, sql.id, sql.task, x.between(after, last), outboxBatch))
	if err != nil {
		return nil, err
	}
	page := make([]entry, len(rows))
	for i, row := range rows {
		e := &page[i]
		for column, number := range []*int64{&e.position, &e.version, &e.hash} {
			if *number, err = strconv.ParseInt(row[column], 10, 64); err != nil {
				return nil, fmt.Errorf("the table %s %w: %w", x.relay.Table, ErrNotOutbox, err)
			}
		}
		if e.id = row[3]; !strings.HasSuffix(row[5], holdsNothing) {
			e.keys = x.keysOf(row[4])
		}
	}
	return page, nil
}

func (x *index) between(after, last int64) string {
	return fmt.Sprintf("%s WHERE position > %d AND position <= %d AND (error IS NULL OR retry_at IS NOT NULL)",
		x.relay.Table.Quoted(), after, last)
}

// keysOf returns the keys of a task. An invalid task has none.
func (x *index) keysOf(task string) (keys []key) {
	t, err := taskfile.Parse([]byte(task))
	if err != nil {
		return nil
	}
	for _, k := range [...][3]string{{t.GetSingletonKey(), "singleton", t.GetQueue()}, {t.GetUniqueKey(), "unique", t.GetQueue()}} {
		if k[0] != "" {
			keys = append(keys, key(maphash.Comparable(x.seed, k)))
		}
	}
	return keys
}

// remove forgets the rows that this relay has deleted, which saves reading their neighbors again.
func (x *index) remove(ids []string) {
	gone := make(map[string]bool, len(ids))
	for _, id := range ids {
		gone[id] = true
	}
	x.entries = slices.DeleteFunc(x.entries, func(e entry) bool { return gone[e.id] })
}

// clearBusy lets the relay try again to claim the rows that other relays had.
func (x *index) clearBusy() {
	for i := range x.entries {
		x.entries[i].busy = false
	}
}
