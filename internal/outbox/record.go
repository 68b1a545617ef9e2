package outbox

import (
	"context"
	"fmt"
	"hash/maphash"
	"math"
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
	task  string        // empty if it was not requested or the row is parked
}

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
func (x *index) read(ctx context.Context, withTask, where string) ([]record, error) {
	sql := x.table.expressions()
	rows, err := x.relay.query(ctx, fmt.Sprintf(`SELECT position, CASE WHEN error IS NULL THEN %d WHEN retry_at IS NULL THEN %d
		WHEN error LIKE '%%%s' THEN %d WHEN error LIKE '%%%s%%' THEN %d WHEN %s THEN %d ELSE %d END,
		tries, CASE WHEN sent_at IS NULL THEN 0 ELSE 1 END, %s, %s, %s,
		CASE WHEN %s AND (error IS NULL OR retry_at IS NOT NULL) THEN %s END FROM %s WHERE %s`,
		waiting, parked, noWaitSuffix, lasting, neverFitsText, oversized, refusedForRoom, noRoom, temporary, sql.id, sql.retryAt, sql.now,
		withTask, sql.task, x.relay.Table.Quoted(), where))
	records := make([]record, len(rows))
	for i := 0; i < len(rows) && err == nil; i++ {
		records[i], err = parseRecord(rows[i])
		err = x.notOutbox(err)
	}
	return records, err
}

func parseRecord(row []string) (r record, err error) {
	var numbers [4]int64
	for i := range numbers {
		if numbers[i], err = strconv.ParseInt(row[i], 10, 64); err != nil {
			return r, err
		}
	}
	r = record{position: numbers[0], id: row[4], task: row[7]}
	r.state = state(numbers[1])
	r.tries = numbers[2]
	r.inDoubt = numbers[3] == 1
	if r.state != waiting && r.state != parked {
		if r.retryAt, err = strconv.ParseFloat(row[5], 64); err != nil || math.IsNaN(r.retryAt) {
			r.retryAt = math.Inf(1) // SQLite orders text after all numbers
		}
		now, err := strconv.ParseFloat(row[6], 64)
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

// route returns the task's queue, and the keys for which later rows must wait. An invalid task has
// neither.
func (r *record) route(seed maphash.Seed) (queue string, keys []key) {
	if r.state == parked {
		return "", nil
	}
	t, err := taskfile.Parse([]byte(r.task))
	if err != nil {
		return "", nil
	}
	for _, k := range [...][3]string{{t.GetSingletonKey(), "singleton", t.GetQueue()}, {t.GetUniqueKey(), "unique", t.GetQueue()}} {
		if k[0] != "" && r.state != lasting {
			keys = append(keys, key(maphash.Comparable(seed, k)))
		}
	}
	return t.GetQueue(), keys
}

// commaSeparated formats numbers for SQL.
func commaSeparated(numbers []int64) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(numbers), "[]"), " ", ",")
}
