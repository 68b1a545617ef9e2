package outbox

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"
)

// gap is an inclusive range of positions that had no rows when a later row was read.
type gap struct {
	first, last int64
	census      int // the number of the first census after that read
}

// gaps holds the positions that a transaction in PostgreSQL may still commit.
//
// An INSERT locks the table before it takes a position, and keeps the lock until its transaction
// has ended. A census is a read of pg_locks that lists the transactions with such a lock. So the
// transaction that took a position in a gap is listed by the gap's census, or has ended before it.
// Once a census lists none of them, the gap is read for the last time. A long transaction that has
// written to the table keeps all later gaps open, at the cost of one index lookup each.
type gaps struct {
	open     []gap          // in order of position
	writers  map[string]int // the transactions of the last census, with the number of the first census that listed them
	censuses int
	countAt  time.Time // the earliest time of the next census, which briefly stalls the lock manager of the database
}

func (g *gaps) add(first, last int64) { g.open = append(g.open, gap{first, last, g.censuses + 1}) }

// dropAfter forgets the gaps after a known row, which is in no gap. readTail covers them.
func (g *gaps) dropAfter(position int64) {
	i, _ := g.find(position)
	g.open = g.open[:i]
}

func (g *gaps) contain(position int64) bool {
	i, _ := g.find(position)
	return i < len(g.open) && g.open[i].first <= position
}

func (g *gaps) find(position int64) (int, bool) {
	return slices.BinarySearchFunc(g.open, position, func(g gap, p int64) int { return cmp.Compare(g.last, p) })
}

// count records a census. A prepared transaction has no name, so it may be any of the earlier
// writers.
func (g *gaps) count(names [][]string) {
	g.censuses++
	writers := map[string]int{}
	for _, row := range names {
		if name := row[0]; name == "" {
			writers[name] = 0
		} else {
			writers[name] = cmp.Or(g.writers[name], g.censuses)
		}
	}
	g.writers = writers
	g.countAt = time.Now().Add(time.Second)
}

// fill takes the given sorted positions out of their gaps.
func (g *gaps) fill(positions []int64) {
	var open []gap
	for _, rest := range g.open {
		for ; len(positions) > 0 && positions[0] <= rest.last; positions = positions[1:] {
			open = append(open, gap{rest.first, positions[0] - 1, rest.census})
			rest.first = positions[0] + 1
		}
		open = append(open, rest)
	}
	g.open = slices.DeleteFunc(open, func(g gap) bool { return g.first > g.last })
}

// close forgets the gaps that no transaction can fill. They must have been read since the last
// census.
func (g *gaps) close() {
	oldest := g.censuses + 1
	for _, census := range g.writers {
		oldest = min(oldest, census)
	}
	g.open = slices.DeleteFunc(g.open, func(g gap) bool { return g.census < oldest })
}

// takeCensus lists the table's writers, if that is due. If the relay may not read pg_locks, its
// gaps stay open.
func (x *index) takeCensus(ctx context.Context) error {
	if time.Now().Before(x.gaps.countAt) {
		return nil
	}
	names, err := x.relay.query(ctx, `SELECT CASE WHEN pid IS NOT NULL THEN virtualtransaction END FROM pg_locks
		WHERE relation = $1::text::regclass AND mode = 'RowExclusiveLock'
		AND database = (SELECT oid FROM pg_database WHERE datname = current_database())`, x.relay.Table.Quoted())
	switch {
	case err == nil:
		x.gaps.count(names)
	case sqlState(err) == "42501": // insufficient_privilege
		x.gaps.countAt = time.Now().Add(time.Hour)
		return nil
	}
	return err
}

// readGaps adds the rows that have been committed in gaps. One statement finds them all, so that
// none is found without the earlier ones.
func (x *index) readGaps(ctx context.Context) error {
	x.gaps.dropAfter(x.rows.last().position)
	if len(x.gaps.open) == 0 {
		return nil
	}
	if err := x.takeCensus(ctx); err != nil {
		return err
	}
	var firsts, lasts []int64
	for _, g := range x.gaps.open {
		firsts = append(firsts, g.first)
		lasts = append(lasts, g.last)
	}
	// ORDER BY keeps the planner from joining the gaps with a scan of the whole table.
	found, err := x.positions(ctx, fmt.Sprintf(`SELECT position FROM unnest('{%s}'::bigint[], '{%s}'::bigint[]) AS gap(low, high),
		LATERAL (SELECT position FROM %s WHERE position BETWEEN low AND high ORDER BY position) AS late`,
		commaSeparated(firsts), commaSeparated(lasts), x.relay.Table.Quoted()))
	if err != nil {
		return err
	}
	slices.Sort(found)
	for positions := range slices.Chunk(found, maxBatchRows) {
		page, err := x.lookUp(ctx, positions, true)
		if err != nil {
			return err
		}
		slices.SortFunc(page, func(a, b record) int { return cmp.Compare(a.position, b.position) })
		for _, r := range page {
			x.add(r, 0)
		}
		x.gaps.fill(positions)
	}
	x.gaps.close()
	return nil
}
