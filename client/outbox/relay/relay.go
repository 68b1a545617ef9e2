// Package relay runs the relay of 'rowlock outbox' in a Go program, with the program's own database
// and client. Each committed row of an outbox table becomes exactly one task and is then deleted,
// even if the program is killed in between. Rows that share a singleton key or a unique key in a
// queue are enqueued in the order of their inserts, unless their transactions overlap.
//
//	r, err := relay.New(ctx, db, c, relay.Config{Table: outbox.SQLite})
//	if err != nil {
//		return err
//	}
//	go r.Run(ctx)
//
// The package works with any database/sql driver for PostgreSQL or SQLite, and links none. See
// docs/guides/outbox.md.
//
// This package is for applications; docs/reference/go-packages.md lists the others.
package relay

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/outbox"
	engine "github.com/rowlock/rowlock/internal/outbox"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Config configures a Relay. The zero value relays the default table of a PostgreSQL database.
type Config struct {
	// Table is the outbox table. Its Go type tells the relay which database it is in: an
	// [outbox.Table] is in PostgreSQL, and an [outbox.SQLiteTable], such as [outbox.SQLite], is in
	// SQLite. The default is [outbox.Default].
	Table outbox.AnyTable

	// PollInterval is how often an idle relay looks for rows. The default is 1 s.
	PollInterval time.Duration

	// Timeout limits how long a statement may run and, in PostgreSQL, how long a stalled relay may
	// hold row locks. It must be between 1 s and 24 h. The default is 30 s.
	Timeout time.Duration

	// Logger receives failures and rejected rows. By default, warnings go to standard error.
	Logger *slog.Logger
}

// Relay enqueues the rows of an outbox table. It is safe for concurrent use, and several relays can
// share a table if their clients' tokens have the same name.
type Relay struct {
	db      *sql.DB
	tasks   rowlockv1.TaskServiceClient
	config  Config
	monitor *engine.Monitor
}

// New validates the configuration and checks that the database has the table. The relay applies the
// codec of c, but not its middleware. It closes neither db nor c.
func New(ctx context.Context, db *sql.DB, c *client.Client, config Config) (*Relay, error) {
	if config.Table == nil {
		config.Table = outbox.Default
	}
	config.PollInterval = cmp.Or(config.PollInterval, time.Second)
	config.Timeout = cmp.Or(config.Timeout, 30*time.Second)
	if config.Logger == nil {
		warnings := &slog.HandlerOptions{Level: slog.LevelWarn}
		config.Logger = slog.New(slog.NewTextHandler(os.Stderr, warnings))
	}

	switch {
	case db == nil || c == nil:
		return nil, errors.New("relay: a database and a client are required")
	case config.PollInterval < 0:
		return nil, fmt.Errorf("relay: PollInterval is %v, want more than 0", config.PollInterval)
	case config.Timeout < time.Second || config.Timeout > 24*time.Hour:
		return nil, fmt.Errorf("relay: Timeout is %v, want 1s to 24h", config.Timeout)
	}

	relay := &Relay{
		db:      db,
		tasks:   rowlockv1.NewTaskServiceClient(c.Conn()),
		config:  config,
		monitor: engine.NewMonitor(config.Table),
	}
	if err := relay.newEngine().Check(ctx); err != nil {
		return nil, fmt.Errorf(
			"relay: cannot read the outbox table: %w; "+
				"Config.Table must be outbox.Default for PostgreSQL or outbox.SQLite for SQLite, "+
				"or a name of the same type, and is created with %s",
			err, config.Table.Schema())
	}
	return relay, nil
}

// newEngine returns a new instance of the relay's implementation, which 'rowlock outbox' also uses.
// Each call of Run or Drain needs its own instance, because the instance's DB holds the open
// transaction.
func (r *Relay) newEngine() *engine.Relay {
	return &engine.Relay{
		DB:           &database{pool: r.db},
		Table:        r.config.Table,
		PollInterval: r.config.PollInterval,
		Timeout:      r.config.Timeout,
		TimeoutName:  "Config.Timeout",
		TableSetting: "Config.Table",
		Tasks:        r.tasks,
		Log:          r.config.Logger,
		Monitor:      r.monitor,
	}
}

// Run relays rows until ctx is cancelled, and then takes up to three seconds to finish its batch.
// It logs and retries all failures. Wait for it to return before you close the client or the
// database.
func (r *Relay) Run(ctx context.Context) { r.newEngine().Run(ctx) }

// Stats returns what Run or Drain last knew about the table, without reading it. Package
// client/outbox/metrics exports these figures.
func (r *Relay) Stats() outbox.Stats { return r.monitor.Stats() }

// Drain relays the rows that are due, for a test or a short program, and returns how many were
// enqueued and rejected. A rejected row stays in the table with its error. Drain does not wait for
// a full queue to accept tasks again, and stops at a failure of the database or the servers.
func (r *Relay) Drain(ctx context.Context) (enqueued, rejected int, err error) {
	done, err := r.newEngine().Once(ctx)
	if err != nil {
		err = fmt.Errorf("relay: %w", err)
	}
	return done.Enqueued, done.Refused, err
}
