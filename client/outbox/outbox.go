// Package outbox enqueues tasks as part of a PostgreSQL or SQLite transaction. A program inserts
// tasks into an outbox table along with its own rows, and a relay moves them to their queues:
// package [github.com/rowlock/rowlock/client/outbox/relay] in the program, or 'rowlock outbox' for
// PostgreSQL. The tasks exist if and only if the transaction commits:
//
//	tx, err := db.BeginTx(ctx, nil)
//	...
//	_, err = tx.ExecContext(ctx, "INSERT INTO orders (id) VALUES ($1)", id)
//	...
//	err = outbox.Enqueue(ctx, tx, SendReceipt{Order: id}, client.Queue("mail"))
//	...
//	err = tx.Commit()
//
// For SQLite, call the methods of [SQLite] instead. Schema returns the SQL that creates the table.
// To use a library other than database/sql, execute the SQL that Statement returns.
//
// This package is for applications; docs/reference/go-packages.md lists the others.
package outbox

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Default is the table that 'rowlock outbox' relays by default.
const Default Table = "rowlock_outbox"

// Table is the name of an outbox table in PostgreSQL, optionally with its schema, as in
// "shop.outbox".
type Table string

// AnyTable is a [Table] or a [SQLiteTable].
type AnyTable interface {
	Enqueue(ctx context.Context, tx Tx, args client.Args, options ...client.Option) error
	EnqueueMany(ctx context.Context, tx Tx, tasks []client.NewTask) error
	Statement(tasks ...client.NewTask) (query, argument string, err error)
	Schema() string
	Quoted() string

	// insert returns the statement that inserts a row for each element of a JSON array.
	insert() string
}

// Tx is a transaction, such as a *sql.Tx or a wrapper around one.
type Tx interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
}

// Enqueue inserts a task into the Default table. The relay enqueues it shortly after the
// transaction commits, and Delay and TTL count from then. If the servers would refuse the task as
// invalid, nothing is inserted, and the error matches [client.ErrInvalid].
func Enqueue(ctx context.Context, tx Tx, args client.Args, options ...client.Option) error {
	return Default.Enqueue(ctx, tx, args, options...)
}

// Enqueue inserts a task into the table.
func (t Table) Enqueue(
	ctx context.Context,
	tx Tx,
	args client.Args,
	options ...client.Option,
) error {
	return t.EnqueueMany(ctx, tx, []client.NewTask{{Args: args, Options: options}})
}

// EnqueueMany inserts tasks with a single statement.
func (t Table) EnqueueMany(ctx context.Context, tx Tx, tasks []client.NewTask) error {
	return enqueue(ctx, t, tx, tasks)
}

// enqueue implements EnqueueMany for all kinds of table.
func enqueue(ctx context.Context, table AnyTable, tx Tx, tasks []client.NewTask) error {
	if len(tasks) == 0 {
		return nil
	}

	query, argument, err := table.Statement(tasks...)
	if err != nil {
		return err
	}
	if _, err := tx.ExecContext(ctx, query, argument); err != nil {
		return fmt.Errorf("outbox: %w", err)
	}
	return nil
}

// Statement returns the SQL statement that inserts tasks, and its single argument.
func (t Table) Statement(tasks ...client.NewTask) (query, argument string, err error) {
	return buildStatement(t, tasks)
}

// buildStatement implements Statement for all kinds of table.
func buildStatement(table AnyTable, tasks []client.NewTask) (query, argument string, err error) {
	// Each task must be validated with all its options applied, but the options are applied only
	// inside json.Marshal. So each task gets one more option, which runs last and validates the
	// finished task. The slices are copied, so that the caller's tasks do not keep that option.
	checked := slices.Clone(tasks)
	invalid := make([]error, len(tasks))
	for i := range checked {
		check := func(complete *rowlockv1.NewTask) { invalid[i] = validate(complete) }
		checked[i].Options = append(slices.Clip(tasks[i].Options), check)
	}

	// A validation error takes precedence over an error from encoding.
	list, err := json.Marshal(checked)
	err = cmp.Or(cmp.Or(invalid...), err)
	if err != nil {
		return "", "", fmt.Errorf("outbox: %w", err)
	}
	return table.insert(), string(list), nil
}

func (t Table) insert() string {
	return "INSERT INTO " + t.Quoted() + " (task) SELECT jsonb_array_elements($1::text::jsonb)"
}

// Schema returns the SQL statement that creates the table if it does not exist.
func (t Table) Schema() string {
	return "CREATE TABLE IF NOT EXISTS " + t.Quoted() + ` (
  id       uuid PRIMARY KEY DEFAULT gen_random_uuid(),
  position bigserial UNIQUE,
  task     jsonb NOT NULL,
  sent_at  timestamptz,
  error    text,
  retry_at timestamptz,
  tries    integer NOT NULL DEFAULT 0
);`
}

// Quoted returns the name as a quoted SQL identifier.
func (t Table) Quoted() string {
	parts := strings.Split(string(t), ".")
	for i, part := range parts {
		parts[i] = `"` + strings.ReplaceAll(part, `"`, `""`) + `"`
	}
	return strings.Join(parts, ".")
}
