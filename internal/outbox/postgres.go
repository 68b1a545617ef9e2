package outbox

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// This file is the dialect of PostgreSQL. A claim has two steps. The first commits sent_at, so that
// it survives a relay that dies while it sends. The second locks the rows in a transaction, which
// keeps other relays from sending them too. The locks are a lease: hold renews it, and the database
// ends it if the relay stalls. doc.go explains why correctness does not depend on the locks.

// postgres claims rows by locking them in a transaction, which lasts until their results are
// recorded.
type postgres struct {
	*Relay
	retryCutoff string // SQL expression; rejected rows are retried if retry_at is at or before it
	// probing lets a row that was refused for lack of capacity be claimed before its retry_at.
	probing bool
}

func (o *postgres) check(ctx context.Context) error {
	const columns = "id::text, position, task, sent_at, error, retry_at, tries"
	return o.exec(ctx, "SELECT "+columns+" FROM "+o.Table.Quoted()+" LIMIT 0")
}

func (o *postgres) stopRetries(ctx context.Context) error {
	now, err := o.query(ctx, "SELECT extract(epoch FROM now())::text")
	if err != nil {
		return err
	}
	o.retryCutoff = "to_timestamp(" + now[0][0] + ")"
	o.probing = false
	return nil
}

func (o *postgres) expressions() expressions {
	return expressions{
		id:      "id::text",
		task:    "task::text",
		size:    "octet_length(task::text)",
		retryAt: "extract(epoch FROM retry_at)::text",
		now:     "extract(epoch FROM " + o.retryCutoff + ")::text",
	}
}

func (*postgres) hasPosition(positions []int64) string {
	return "position = " + anyOf(commaSeparated(positions), "bigint")
}

func (*postgres) commitsLate() bool { return true }

// claim commits sent_at, and then begins a transaction and locks the rows in it. If it returns no
// rows, no transaction is left open.
func (o *postgres) claim(ctx context.Context, ids []string) (map[string]*outboxRow, error) {
	// Step 1 sets sent_at where it is NULL. now() is constant within a transaction, so sent_at equals
	// now() in the rows where this statement has set it.
	mark := "UPDATE " + o.Table.Quoted() + " SET sent_at = coalesce(sent_at, now())" +
		" WHERE id = ANY (ARRAY(SELECT id FROM " + o.lockingClause(ids) + "))" +
		" RETURNING id::text, CASE WHEN sent_at = now() THEN extract(epoch FROM sent_at)::text END"
	marked, err := o.query(ctx, mark)
	if err != nil || len(marked) == 0 {
		return nil, err
	}
	ownMark := map[string]string{} // by row ID, the sent_at that this claim has set, or ""
	for _, row := range marked {
		id := row[0]
		sentAt := row[1]
		ownMark[id] = sentAt
	}

	// Step 2 locks the rows. Another relay may have handled a row since step 1, so sent_at is read
	// again. If it is still the value that step 1 set, this claim counts as the first to send the
	// row.
	if err := o.begin(ctx); err != nil {
		return nil, err
	}
	lock := "SELECT id::text, task::text, extract(epoch FROM sent_at)::text," +
		" (sent_at < now() - " + interval(resendWindow) + ")::text" +
		" FROM " + o.lockingClause(slices.Collect(maps.Keys(ownMark)))
	rows, err := o.query(ctx, lock)
	if err != nil {
		return nil, err
	}

	claimed := map[string]*outboxRow{}
	for _, row := range rows {
		id, task, sentAt, tooOld := row[0], row[1], row[2], row[3]
		if sentAt == "" {
			continue // another relay has cleared sent_at in the meantime
		}
		own := sentAt == ownMark[id]
		forgotten := tooOld == "true"
		claimed[id] = claimedRow(id, task, sentAt, own, forgotten)
	}
	if len(claimed) == 0 {
		return nil, o.withTimeout(ctx, o.DB.Commit)
	}
	return claimed, nil
}

// lockingClause returns the end of a SELECT that locks those of the given rows that may be sent and
// that no other relay has locked.
func (o *postgres) lockingClause(ids []string) string {
	return o.Table.Quoted() + " WHERE " + hasID(ids) +
		" AND " + sendableCondition("retry_at <= "+o.retryCutoff, o.probing) +
		" ORDER BY position FOR UPDATE SKIP LOCKED"
}

// hasID returns an SQL condition for the rows with the given UUIDs.
func hasID(ids []string) string { return "id = " + anyOf(strings.Join(ids, ","), "uuid") }

// anyOf returns the right side of an SQL comparison with any item of a comma-separated list. The
// subquery hides the list's length from the planner, which would otherwise scan a table of tens of
// thousands of rows for each batch instead of using the index.
func anyOf(list, sqlType string) string {
	return "ANY (ARRAY(SELECT unnest('{" + list + "}'::" + sqlType + "[])))"
}

// interval formats a duration as an SQL literal, in whole seconds.
func interval(d time.Duration) string { return fmt.Sprintf("interval '%d seconds'", seconds(d)) }

// begin starts a transaction whose row locks are a lease: the database ends the session if this
// relay is silent for the timeout, or stops reading a result. The settings are local to the
// transaction, so they also work through a connection pooler.
func (o *postgres) begin(ctx context.Context) error {
	if err := o.withTimeout(ctx, o.DB.Begin); err != nil {
		return err
	}
	settings := fmt.Sprintf(
		"SELECT set_config('idle_in_transaction_session_timeout', '%[1]d', true), "+
			"set_config('tcp_user_timeout', '%[1]d', true)",
		o.Timeout.Milliseconds())
	return o.exec(ctx, settings)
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

func (o *postgres) finish(ctx context.Context, enqueued []string, updates []update) error {
	if len(updates) > 0 {
		if err := o.updateRows(ctx, updates); err != nil {
			return err
		}
	}
	if len(enqueued) > 0 {
		deletion := "DELETE FROM " + o.Table.Quoted() + " WHERE " + hasID(enqueued)
		if err := o.exec(ctx, deletion); err != nil {
			return err
		}
	}
	return o.withTimeout(ctx, o.DB.Commit)
}

// updateRows records the results of the rows that were not enqueued, in one statement.
func (o *postgres) updateRows(ctx context.Context, updates []update) error {
	encoding, err := o.query(ctx, "SELECT current_setting('server_encoding')")
	if err != nil {
		return err
	}
	// An encoding other than UTF-8 may be unable to store characters outside ASCII.
	if encoding[0][0] != "UTF8" {
		for i := range updates {
			updates[i].Error = strings.Map(asciiOnly, updates[i].Error)
		}
	}

	list, err := json.Marshal(updates)
	if err != nil {
		return err
	}
	var ids []string
	for _, u := range updates {
		ids = append(ids, u.ID)
	}

	// The statement sets these columns:
	//   - tries counts the rejections, and is the exponent of the backoff. A refusal for lack of
	//     capacity (probe) only raises it to 1.
	//   - retry_at is unchanged for a row that was not rejected, and NULL for a rejected row that is
	//     not retried automatically.
	//   - sent_at is cleared, moved to now() or kept. now() is the start of the transaction, so it is
	//     earlier than this batch's requests, as sent_at must be.
	statement := fmt.Sprintf(`UPDATE %s AS t SET error = coalesce(r.error, t.error),
		tries = CASE WHEN r.probe THEN greatest(t.tries, 1) ELSE t.tries + (r.error IS NOT NULL)::int END,
		retry_at = CASE WHEN r.error IS NULL THEN t.retry_at WHEN r.probe THEN now() + %s
			WHEN r.again THEN now() + least(%s * 2 ^ least(t.tries, 20), CASE WHEN r.clear THEN %s ELSE %s END) END,
		sent_at = CASE WHEN r.clear THEN NULL WHEN r.renew THEN now() ELSE t.sent_at END
		FROM json_to_recordset($1::text::json) AS r(id uuid, error text, again boolean, probe boolean, clear boolean, renew boolean)
		WHERE t.id = r.id AND t.%s`, o.Table.Quoted(),
		interval(probeInterval), interval(firstRetryDelay),
		interval(maxRetryDelay), interval(maxResendDelay),
		hasID(ids))
	return o.exec(ctx, statement, string(list))
}

func asciiOnly(r rune) rune {
	if r > '~' {
		return '?'
	}
	return r
}

// sqlState returns the SQLSTATE code of a database error, or an empty string.
func sqlState(err error) string {
	type databaseError interface {
		error
		SQLState() string
	}
	if refusal, ok := errors.AsType[databaseError](err); ok {
		return refusal.SQLState()
	}
	return ""
}

// explainError adds the required schema to errors about a missing table or column.
func (o *postgres) explainError(err error) error {
	switch sqlState(err) {
	case "42P01": // undefined_table
		return fmt.Errorf(
			"%w %s: if it is in another schema, name that schema in %s; otherwise create it with %s",
			ErrNoTable, o.Table, o.TableSetting, o.Table.Schema())
	case "42703": // undefined_column
		return fmt.Errorf("the table %s %w (%w): it must have the columns of %s",
			o.Table, ErrNotOutbox, err, o.Table.Schema())
	}
	return err
}
