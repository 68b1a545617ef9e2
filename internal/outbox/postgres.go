package outbox

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"
)

// outboxSweep is the longest interval between searches for rows that another relay left behind.
const outboxSweep = time.Minute

// postgres claims rows by locking them in a transaction, which lasts until their results are recorded.
type postgres struct {
	*Relay
	swept       time.Time // when a sweep last found no rows from an interrupted send
	retryCutoff string    // SQL expression; rejected rows are retried if retry_at is at or before it
	retryTurn   bool      // the last call of markSome selected rejected rows rather than new rows
}

func (o *postgres) check(ctx context.Context) error {
	return o.exec(ctx, "SELECT id::text, position, task, sent_at, error, retry_at, tries FROM "+o.Table.Quoted()+" LIMIT 0")
}

func (o *postgres) stopRetries(ctx context.Context) error {
	now, err := o.query(ctx, "SELECT extract(epoch FROM now())::text")
	if err == nil {
		o.retryCutoff = "to_timestamp(" + now[0][0] + ")"
	}
	return err
}

func (o *postgres) abandon() { o.swept = time.Time{} }

// claim begins a transaction and locks a batch of rows in it. If there are no rows to send, no transaction is left open.
func (o *postgres) claim(ctx context.Context) ([]outboxRow, error) {
	for {
		which := "error IS NULL AND sent_at IS NOT NULL"
		sweep := time.Since(o.swept) > min(outboxSweep, o.Timeout)
		var fresh map[string]bool
		if !sweep {
			var marked []string
			var err error
			if marked, fresh, err = o.mark(ctx); err != nil || len(marked) == 0 {
				return nil, err
			}
			which = hasID(marked)
		}
		if err := o.begin(ctx); err != nil {
			return nil, err
		}
		outboxRows, err := o.lockRows(ctx, which, fresh)
		if err != nil || len(outboxRows) > 0 {
			return outboxRows, err
		}
		if err := o.withTimeout(ctx, o.DB.Commit); err != nil {
			return nil, err
		}
		if sweep {
			o.swept = time.Now()
		} // Outside a sweep, an empty result means that another relay has locked the marked rows.
	}
}

// hasID returns an SQL condition for the rows with the given UUIDs.
func hasID(ids []string) string { return "id = ANY ('{" + strings.Join(ids, ",") + "}')" }

func interval(d time.Duration) string { return fmt.Sprintf("interval '%d seconds'", seconds(d)) }

// begin starts a transaction whose row locks are a lease: the database ends the session if this relay is silent for the timeout, or stops
// reading a result. The settings are local to the transaction, so they also work through a connection pooler.
func (o *postgres) begin(ctx context.Context) error {
	if err := o.withTimeout(ctx, o.DB.Begin); err != nil {
		return err
	}
	return o.exec(ctx, fmt.Sprintf("SELECT set_config('idle_in_transaction_session_timeout', '%[1]d', true), "+
		"set_config('tcp_user_timeout', '%[1]d', true)", o.Timeout.Milliseconds()))
}

// mark sets sent_at on the next batch of rows and returns their IDs. fresh is true for the rows that have never been sent under their
// current ID.
func (o *postgres) mark(ctx context.Context) (ids []string, fresh map[string]bool, err error) {
	for range 2 {
		o.retryTurn = !o.retryTurn
		which := "error IS NULL AND sent_at IS NULL"
		if o.retryTurn {
			which = "retry_at <= " + o.retryCutoff
		}
		if ids, fresh, err = o.markSome(ctx, which); err != nil || len(ids) > 0 {
			break
		}
	}
	return ids, fresh, err
}

func (o *postgres) markSome(ctx context.Context, which string) (ids []string, fresh map[string]bool, err error) {
	rows, err := o.query(ctx, "UPDATE "+o.Table.Quoted()+" SET sent_at = coalesce(sent_at, now()) WHERE id = ANY (ARRAY(SELECT id FROM "+
		o.nextUnlocked(which)+")) RETURNING id::text, (sent_at = now())::text")
	fresh = map[string]bool{}
	for _, row := range rows {
		ids = append(ids, row[0])
		fresh[row[0]] = row[1] == "true"
	}
	return ids, fresh, o.explainError(err)
}

// lockRows locks and returns a batch of rows that match the SQL condition which. It must run in a transaction.
func (o *postgres) lockRows(ctx context.Context, which string, fresh map[string]bool) (outboxRows []outboxRow, err error) {
	rows, err := o.query(ctx, "SELECT id::text, task::text, extract(epoch FROM sent_at)::bigint::text, (sent_at < now() - "+
		interval(outboxResendWindow)+")::text FROM "+o.nextUnlocked(which))
	for _, row := range rows {
		l := outboxRow{id: row[0], task: row[1]}
		if !fresh[l.id] {
			l.sentAt(row[2], row[3] == "true")
		}
		outboxRows = append(outboxRows, l)
	}
	return outboxRows, o.explainError(err)
}

// nextUnlocked returns the end of a SELECT that locks the next batch of rows that match the condition which, and skips rows that another
// relay has locked.
func (o *postgres) nextUnlocked(which string) string {
	return o.Table.Quoted() + " WHERE " + which + " ORDER BY position LIMIT " + fmt.Sprint(outboxBatch) + " FOR UPDATE SKIP LOCKED"
}

// hold renews the lease while work runs. If a renewal fails, it cancels work.
func (o *postgres) hold(ctx context.Context, work func(context.Context)) error {
	working, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan struct{})
	go func() {
		defer close(done)
		work(working)
	}()
	for {
		select {
		case <-done:
			return nil
		case <-time.After(o.Timeout / 4):
		}
		if err := o.exec(ctx, "SELECT 1"); err != nil {
			cancel()
			<-done
			return fmt.Errorf("renew the row locks: %w", err)
		}
	}
}

func (o *postgres) finish(ctx context.Context, enqueued []string, refused []refusal) error {
	if len(refused) > 0 {
		if err := o.reject(ctx, refused); err != nil {
			return err
		}
	}
	if len(enqueued) > 0 {
		if err := o.exec(ctx, "DELETE FROM "+o.Table.Quoted()+" WHERE "+hasID(enqueued)); err != nil {
			return err
		}
	}
	return o.withTimeout(ctx, o.DB.Commit)
}

func (o *postgres) reject(ctx context.Context, refused []refusal) error {
	encoding, err := o.query(ctx, "SELECT current_setting('server_encoding')")
	if err != nil {
		return err
	}
	if encoding[0][0] != "UTF8" { // it may be unable to store other characters
		for i := range refused {
			refused[i].Error = strings.Map(asciiOnly, refused[i].Error)
		}
	}
	list, err := json.Marshal(refused)
	if err != nil {
		return err
	}
	return o.exec(ctx, "UPDATE "+o.Table.Quoted()+` AS t SET error = r.error, tries = t.tries + 1,
		retry_at = CASE WHEN r.again THEN now() + least(`+interval(outboxFirstRetry)+` * 2 ^ least(t.tries, 20), `+interval(outboxLastRetry)+`) END,
		id = CASE WHEN r.known THEN gen_random_uuid() ELSE t.id END,
		sent_at = CASE WHEN r.known THEN NULL ELSE t.sent_at END
		FROM json_to_recordset($1::text::json) AS r(id uuid, error text, again boolean, known boolean) WHERE t.id = r.id`, string(list))
}

func asciiOnly(r rune) rune {
	if r > '~' {
		return '?'
	}
	return r
}

// explainError adds the required schema to errors about a missing table or column.
func (o *postgres) explainError(err error) error {
	var refusal interface{ SQLState() string }
	if !errors.As(err, &refusal) {
		return err
	}
	switch refusal.SQLState() {
	case "42P01":
		return fmt.Errorf("%w %s: create it with %s", ErrNoTable, o.Table, o.Table.Schema())
	case "42703":
		return fmt.Errorf("the table %s %w (%w): it must have the columns of %s", o.Table, ErrNotOutbox, err, o.Table.Schema())
	}
	return err
}
