package outbox

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"time"
)

// sqlite holds no transaction and no connection while it sends, because SQLite has one writer at a time, and programs often allow one
// connection. Two relays may therefore send a row at once, which its request ID makes harmless. The row counts its claims, so that a relay
// replaces that ID only if no other relay has claimed the row since.
type sqlite struct {
	*Relay
	now       func() time.Time // decides which retries are due
	retryTurn bool             // the last search was for rejected rows rather than new rows
}

func (o *sqlite) check(ctx context.Context) error {
	return o.exec(ctx, "SELECT id, position, task, sent_at, claims, error, retry_at, tries FROM "+o.Table.Quoted()+" LIMIT 0")
}

func (o *sqlite) stopRetries(context.Context) error {
	now := time.Now()
	o.now = func() time.Time { return now }
	return nil
}

func (o *sqlite) abandon() {}

func (o *sqlite) claim(ctx context.Context) (outboxRows []outboxRow, err error) {
	for range 2 {
		o.retryTurn = !o.retryTurn
		which := "error IS NULL"
		if o.retryTurn {
			which = fmt.Sprint("retry_at <= ", o.now().Unix())
		}
		if outboxRows, err = o.claimSome(ctx, which); err != nil || len(outboxRows) > 0 {
			break
		}
	}
	return outboxRows, err
}

func (o *sqlite) claimSome(ctx context.Context, which string) (outboxRows []outboxRow, err error) {
	next := "SELECT position FROM " + o.Table.Quoted() + " WHERE " + which + " ORDER BY position LIMIT "
	if found, err := o.query(ctx, next+"1"); err != nil || len(found) == 0 { // an idle relay must not take the write lock
		return nil, err
	}
	now := time.Now().Unix()
	rows, err := o.query(ctx, fmt.Sprintf("UPDATE %s SET sent_at = coalesce(sent_at, %d), claims = claims + 1 WHERE position IN (%s%d) "+
		"RETURNING id, task, claims, sent_at, sent_at < %d", o.Table.Quoted(), now, next, outboxBatch, now-seconds(outboxResendWindow)))
	for _, row := range rows {
		l := outboxRow{id: row[0], task: row[1], claim: row[2]}
		if l.claim != "1" || row[3] != strconv.FormatInt(now, 10) {
			l.sentAt(row[3], row[4] == "1")
		}
		outboxRows = append(outboxRows, l)
	}
	return outboxRows, err
}

func (o *sqlite) hold(ctx context.Context, work func(context.Context)) error {
	work(ctx)
	return nil
}

func (o *sqlite) finish(ctx context.Context, enqueued []string, refused []refusal) error {
	if len(enqueued) > 0 {
		if err := o.execWith(ctx, enqueued, "DELETE FROM "+o.Table.Quoted()+" WHERE id IN (SELECT value FROM json_each(?))"); err != nil {
			return err
		}
	}
	if len(refused) == 0 {
		return nil
	}
	const known = "(r.value ->> 'known' AND t.claims = CAST(r.value ->> 'claim' AS INTEGER))"
	return o.execWith(ctx, refused, fmt.Sprintf(`UPDATE %[1]s AS t SET error = r.value ->> 'error', tries = t.tries + 1,
		retry_at = CASE WHEN r.value ->> 'again' THEN %[3]d + min(%[4]d << min(t.tries, 20), %[5]d) END,
		id = CASE WHEN %[2]s THEN lower(hex(randomblob(16))) ELSE t.id END,
		sent_at = CASE WHEN %[2]s THEN NULL ELSE t.sent_at END,
		claims = CASE WHEN %[2]s THEN 0 ELSE t.claims END
		FROM json_each(?) AS r WHERE t.id = r.value ->> 'id'`,
		o.Table.Quoted(), known, time.Now().Unix(), seconds(outboxFirstRetry), seconds(outboxLastRetry)))
}

// execWith runs a statement whose argument is a list in JSON.
func (o *sqlite) execWith(ctx context.Context, list any, sql string) error {
	text, err := json.Marshal(list)
	if err != nil {
		return err
	}
	return o.exec(ctx, sql, string(text))
}
