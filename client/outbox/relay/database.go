package relay

import (
	"context"
	"database/sql"
	"errors"
)

// database adapts a program's *sql.DB to the interface that the relay's engine (internal/outbox)
// needs. It holds a connection only during a statement or a transaction. It is not safe for
// concurrent use.
type database struct {
	pool     *sql.DB
	tx       *sql.Tx            // nil outside a transaction
	cancelTx context.CancelFunc // cancels the context of tx, which aborts the transaction
}

// Connect does nothing, because the pool connects on demand.
func (*database) Connect(context.Context) error { return nil }

// Query runs a statement, in the transaction if one is open, and returns its rows as text.
func (d *database) Query(
	ctx context.Context, statement string, args ...string,
) (all [][]string, err error) {
	query := d.pool.QueryContext
	if d.tx != nil {
		query = d.tx.QueryContext
	}
	params := make([]any, len(args))
	for i, arg := range args {
		params[i] = arg
	}

	rows, err := query(ctx, statement, params...)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, rows.Close()) }()

	for rows.Next() {
		row, err := scanRow(rows)
		if err != nil {
			return nil, err
		}
		all = append(all, row)
	}
	return all, rows.Err()
}

// scanRow returns the columns of the current row as text. NULL is empty.
func scanRow(rows *sql.Rows) ([]string, error) {
	columns, err := rows.Columns()
	if err != nil {
		return nil, err
	}

	values := make([]any, len(columns))
	for i := range values {
		values[i] = new(sql.NullString)
	}
	err = rows.Scan(values...)

	text := make([]string, len(values))
	for i, value := range values {
		text[i] = value.(*sql.NullString).String
	}
	return text, err
}

// Begin starts a transaction that stays open until Commit or Release, even if ctx is done by then.
//
// database/sql rolls a transaction back as soon as the context given to BeginTx is done, so the
// transaction gets a context of its own. Begin and Commit must still be interruptible, so each
// cancels the transaction's context if its own ctx is done before it returns.
func (d *database) Begin(ctx context.Context) (err error) {
	txCtx, cancelTx := context.WithCancel(context.WithoutCancel(ctx))
	defer context.AfterFunc(ctx, cancelTx)()

	d.tx, err = d.pool.BeginTx(txCtx, nil)
	if err != nil {
		cancelTx()
	}
	d.cancelTx = cancelTx
	return err
}

// Commit commits the transaction, and releases it whether or not that succeeds.
func (d *database) Commit(ctx context.Context) error {
	defer d.Release(ctx)
	defer context.AfterFunc(ctx, d.cancelTx)()
	return d.tx.Commit()
}

// Release rolls back the transaction, if one is open.
func (d *database) Release(context.Context) {
	if d.tx != nil {
		// Cancel the transaction's context first. Otherwise Rollback would wait for a database that
		// does not respond.
		d.cancelTx()
		_ = d.tx.Rollback()
		d.tx = nil
	}
}
