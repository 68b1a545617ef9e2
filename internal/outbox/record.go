package outbox

import (
	"context"
	"fmt"
	"hash/maphash"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rowlock/rowlock/internal/taskfile"
)

// record is a row as the index reads it.
type record struct {
	position int64
	id       string
	version
	dueIn time.Duration // until its retry, up to maxRetryDelay
	size  int64         // of its task in bytes, or 0 if that was not requested or the row is parked
	task  summary
}

// summary is what the index keeps of a task's text. A task that was not read counts as empty.
type summary struct {
	hash  uint64
	queue string
	keys  []key // for which later rows must wait
}

// maxSmallTask is the size up to which a task is read with its page. A page of such tasks fits in
// maxBatchBytes.
const maxSmallTask = maxBatchBytes / maxBatchRows

// readPage returns up to n rows from the position on. It omits the task of the row at that
// position, which the caller has.
func (x *index) readPage(ctx context.Context, from int64, n int, tasks bool) ([]record, error) {
	return x.read(ctx, fmt.Sprintf("%t AND position > %d", tasks, from), fmt.Sprintf("position >= %d ORDER BY position LIMIT %d", from, n))
}

// lookUp returns the rows at the positions.
func (x *index) lookUp(ctx context.Context, positions []int64, tasks bool) ([]record, error) {
	if len(positions) == 0 {
		return nil, nil
	}
	return x.read(ctx, strconv.FormatBool(tasks), x.table.hasPosition(positions))
}

// read returns the rows that meet an SQL condition, and the tasks of those that also meet withTask.
// Large tasks take further statements, so that none returns much more than maxBatchBytes.
func (x *index) read(ctx context.Context, withTask, where string) ([]record, error) {
	records, err := x.readUpTo(ctx, maxSmallTask, withTask, where)
	if err != nil {
		return nil, err
	}

	large := map[int64]*record{} // by position
	var bytes int64
	for i, r := range records {
		if r.size <= maxSmallTask {
			continue
		}
		large[r.position] = &records[i]
		bytes += r.size
		if bytes >= maxBatchBytes {
			if err := x.readLarge(ctx, large); err != nil {
				return nil, err
			}
			clear(large)
			bytes = 0
		}
	}
	return records, x.readLarge(ctx, large)
}

// readLarge reads records again with their tasks. The record of a row that is gone stays as it is,
// and the relay notices the deletion when it tries to claim the row.
func (x *index) readLarge(ctx context.Context, byPosition map[int64]*record) error {
	if len(byPosition) == 0 {
		return nil
	}
	where := x.table.hasPosition(slices.Collect(maps.Keys(byPosition)))
	found, err := x.readUpTo(ctx, math.MaxInt32, "true", where)
	for _, r := range found {
		if known := byPosition[r.position]; known.id == r.id {
			*known = r
		}
	}
	return err
}

// readUpTo is like read, but runs one statement, which omits the tasks of more than maxSize bytes.
func (x *index) readUpTo(ctx context.Context, maxSize int, withTask, where string) ([]record, error) {
	sql := x.table.expressions()
	state := fmt.Sprintf(`CASE WHEN error IS NULL THEN %d WHEN retry_at IS NULL THEN %d
		WHEN error LIKE '%%%s' THEN %d WHEN error LIKE '%%%s%%' THEN %d WHEN %s THEN %d ELSE %d END`,
		waiting, parked, noWaitSuffix, lasting, neverFitsText, oversized, refusedForRoom, noRoom, temporary)
	isWanted := withTask + " AND (error IS NULL OR retry_at IS NOT NULL)"
	columns := []string{
		"position",
		state,
		"tries",
		"CASE WHEN sent_at IS NULL THEN 0 ELSE 1 END",
		fmt.Sprintf("CASE WHEN %s THEN %s ELSE 0 END", isWanted, sql.size),
		sql.id,
		sql.retryAt,
		sql.now,
		fmt.Sprintf("CASE WHEN %s AND %s <= %d THEN %s END", isWanted, sql.size, maxSize, sql.task),
	}
	rows, err := x.relay.query(ctx, "SELECT "+strings.Join(columns, ", ")+" FROM "+x.relay.Table.Quoted()+" WHERE "+where)
	if err != nil {
		return nil, err
	}

	records := make([]record, len(rows))
	for i, row := range rows {
		if records[i], err = parseRecord(row, x.seed); err != nil {
			return nil, x.notOutbox(err)
		}
	}
	return records, nil
}

// parseRecord parses the columns of readUpTo.
func parseRecord(row []string, seed maphash.Seed) (r record, err error) {
	var numbers [5]int64
	for i := range numbers {
		if numbers[i], err = strconv.ParseInt(row[i], 10, 64); err != nil {
			return r, err
		}
	}
	id, retryAt, dbNow, task := row[5], row[6], row[7], row[8]
	r = record{position: numbers[0], id: id, size: numbers[4]}
	r.state = state(numbers[1])
	r.tries = numbers[2]
	r.inDoubt = numbers[3] == 1
	r.task = summarize(task, r.state, seed)
	if r.state != waiting && r.state != parked {
		if r.retryAt, err = strconv.ParseFloat(retryAt, 64); err != nil || math.IsNaN(r.retryAt) {
			r.retryAt = math.Inf(1) // SQLite orders text after all numbers
		}
		now, err := strconv.ParseFloat(dbNow, 64)
		r.dueIn = time.Duration(max(0, min(r.retryAt-now, maxRetryDelay.Seconds())) * float64(time.Second))
		return r, err
	}
	return r, nil
}

// positions runs a statement that returns positions.
func (x *index) positions(ctx context.Context, sql string) ([]int64, error) {
	rows, err := x.relay.query(ctx, sql)
	positions := make([]int64, len(rows))
	for i := 0; i < len(rows) && err == nil; i++ {
		positions[i], err = strconv.ParseInt(rows[i][0], 10, 64)
		err = x.notOutbox(err)
	}
	return positions, err
}

func (x *index) notOutbox(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("the table %s %w: %w", x.relay.Table, ErrNotOutbox, err)
}

// summarize returns the summary of the task of a row in a state. An invalid task has neither a
// queue nor keys.
func summarize(task string, rowState state, seed maphash.Seed) summary {
	s := summary{hash: maphash.String(seed, task)}
	if task == "" {
		return s
	}
	t, err := taskfile.Parse([]byte(task))
	if err != nil {
		return s
	}
	s.queue = t.GetQueue()
	for _, k := range [...][3]string{{t.GetSingletonKey(), "singleton", s.queue}, {t.GetUniqueKey(), "unique", s.queue}} {
		if k[0] != "" && rowState != lasting {
			s.keys = append(s.keys, key(maphash.Comparable(seed, k)))
		}
	}
	return s
}

// commaSeparated formats numbers for SQL.
func commaSeparated(numbers []int64) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(numbers), "[]"), " ", ",")
}
