package outbox

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"time"
)

// sqlite holds no transaction and no connection while it sends, because SQLite has one writer at a
// time, and programs often allow one connection. Two relays may therefore send a row at once, which
// its request ID makes harmless. The row counts its claims, so that a relay clears sent_at only if
// no other relay has claimed the row since.
type sqlite struct {
	*Relay
	now       func() time.Time // decides which retries are due
	claimedAt int64            // Unix time of the last claim
	probing   bool
}

func (o *sqlite) check(ctx context.Context) error {
	return o.exec(ctx, "SELECT id, position, task, sent_at, claims, error, retry_at, tries FROM "+o.Table.Quoted()+" LIMIT 0")
}

func (o *sqlite) stopRetries(context.Context) error {
	now := time.Now()
	o.now = func() time.Time { return now }
	o.probing = false
	return nil
}

func (o *sqlite) expressions() expressions {
	return expressions{id: "id", task: "task", size: "length(CAST(task AS BLOB))", retryAt: "retry_at", now: fmt.Sprint(o.now().Unix())}
}

func (*sqlite) hasPosition(positions []int64) string {
	return "position IN (SELECT value FROM json_each('[" + commaSeparated(positions) + "]'))"
}

func (*sqlite) commitsLate() bool { return false }

func (o *sqlite) explainError(err error) error { return err }

func (o *sqlite) claim(ctx context.Context, ids []string) (map[string]*outboxRow, error) {
	o.claimedAt = time.Now().Unix()
	rows, err := o.queryWith(ctx, ids, fmt.Sprintf("UPDATE %s SET sent_at = coalesce(sent_at, %d), claims = claims + 1 "+
		"WHERE id IN (SELECT value FROM json_each(?)) AND %s RETURNING id, task, sent_at, claims, sent_at < %d",
		o.Table.Quoted(), o.claimedAt, sendableCondition(fmt.Sprint("retry_at <= ", o.now().Unix()), o.probing), o.claimedAt-seconds(resendWindow)))
	claimed := map[string]*outboxRow{}
	for _, row := range rows {
		l := claimedRow(row[0], row[1], row[2], row[3] == "1" && row[2] == strconv.FormatInt(o.claimedAt, 10), row[4] == "1")
		l.claimCount = row[3]
		claimed[l.id] = l
	}
	return claimed, err
}

func (o *sqlite) hold(ctx context.Context, work func(context.Context)) error {
	work(ctx)
	return nil
}

func (o *sqlite) finish(ctx context.Context, enqueued []string, updates []update) error {
	if len(enqueued) > 0 {
		if _, err := o.queryWith(ctx, enqueued, "DELETE FROM "+o.Table.Quoted()+" WHERE id IN (SELECT value FROM json_each(?))"); err != nil {
			return err
		}
	}
	if len(updates) == 0 {
		return nil
	}
	const cleared = "(r.value ->> 'clear' AND t.claims = CAST(r.value ->> 'claim' AS INTEGER))"
	_, err := o.queryWith(ctx, updates, fmt.Sprintf(`UPDATE %[1]s AS t SET error = coalesce(r.value ->> 'error', t.error),
		tries = CASE WHEN r.value ->> 'probe' THEN max(t.tries, 1) ELSE t.tries + (r.value ->> 'error' IS NOT NULL) END,
		retry_at = CASE WHEN r.value ->> 'error' IS NULL THEN t.retry_at WHEN r.value ->> 'probe' THEN %[3]d + %[8]d
			WHEN r.value ->> 'again' THEN %[3]d + min(%[4]d << min(t.tries, 20), CASE WHEN %[2]s THEN %[5]d ELSE %[6]d END) END,
		sent_at = CASE WHEN %[2]s THEN NULL WHEN r.value ->> 'renew' THEN max(t.sent_at, %[7]d) ELSE t.sent_at END,
		claims = CASE WHEN %[2]s THEN 0 ELSE t.claims END
		FROM json_each(?) AS r WHERE t.id = r.value ->> 'id'`, o.Table.Quoted(), cleared,
		time.Now().Unix(), seconds(firstRetryDelay), seconds(maxRetryDelay), seconds(maxResendDelay), o.claimedAt,
		seconds(probeInterval)+1)) // the current time is rounded down
	return err
}

// queryWith runs a statement whose argument is a list in JSON.
func (o *sqlite) queryWith(ctx context.Context, list any, sql string) ([][]string, error) {
	text, err := json.Marshal(list)
	if err != nil {
		return nil, err
	}
	return o.query(ctx, sql, string(text))
}
