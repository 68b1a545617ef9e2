package outbox

import (
	"context"

	"github.com/rowlock/rowlock/client"
)

// SQLite is the usual outbox table in a SQLite database.
const SQLite SQLiteTable = "rowlock_outbox"

// SQLiteTable is the name of an outbox table in SQLite 3.38 or later.
type SQLiteTable string

// Enqueue inserts a task into the table.
func (t SQLiteTable) Enqueue(ctx context.Context, tx Tx, args client.Args, options ...client.Option) error {
	return t.EnqueueMany(ctx, tx, []client.NewTask{{Args: args, Options: options}})
}

// EnqueueMany inserts tasks with a single statement.
func (t SQLiteTable) EnqueueMany(ctx context.Context, tx Tx, tasks []client.NewTask) error {
	return enqueue(ctx, t, tx, tasks)
}

// Statement returns the SQL statement that inserts tasks, and its single argument.
func (t SQLiteTable) Statement(tasks ...client.NewTask) (query, argument string, err error) {
	return buildStatement(t, tasks)
}

func (t SQLiteTable) insert() string {
	return "INSERT INTO " + t.Quoted() + " (task) SELECT value FROM json_each(?) WHERE type = 'object'" // no tasks are null, not []
}

// Schema returns the SQL statement that creates the table if it does not exist. Times are in Unix
// seconds.
func (t SQLiteTable) Schema() string {
	return "CREATE TABLE IF NOT EXISTS " + t.Quoted() + ` (
  position INTEGER PRIMARY KEY,
  id       TEXT NOT NULL UNIQUE DEFAULT (lower(hex(randomblob(16)))),
  task     TEXT NOT NULL,
  sent_at  INTEGER,
  claims   INTEGER NOT NULL DEFAULT 0,
  error    TEXT,
  retry_at INTEGER,
  tries    INTEGER NOT NULL DEFAULT 0
);`
}

// Quoted returns the name as a quoted SQL identifier.
func (t SQLiteTable) Quoted() string { return Table(t).Quoted() }
