// Package outbox implements 'rowlock outbox', which enqueues the rows of a PostgreSQL outbox table
// as tasks.
//
// This package is not for applications; see docs/reference/go-packages.md.
package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	library "github.com/rowlock/rowlock/client/outbox"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/outbox"
	"github.com/rowlock/rowlock/internal/render"
)

// Command returns the 'rowlock outbox' command.
func Command(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "outbox",
		Short: "Relay tasks from a PostgreSQL outbox table",
		Long: `Relay tasks from a PostgreSQL outbox table.

Applications insert tasks in the same transaction as their own data. The relay enqueues each row exactly once
and deletes it. Rows that share a singleton or unique key are sent in order. Several relays can share a table;
if one stalls for --db-timeout, the others take over its rows. The schema is:

  ` + strings.ReplaceAll(library.Default.Schema(), "\n", "\n  ") + `

Tasks use the file fields listed in 'rowlock enqueue --help'. Go programs can use the client/outbox package.

  INSERT INTO rowlock_outbox (task) VALUES ('{"queue": "mail", "kind": "welcome", "payload": {"to": "ada@example.com"}}');

A rejected row stays in the table with its error. If its queue is full or draining, or over its quota, the relay
tries one of the queue's rows per second, and resumes when there is room. Other rows (invalid task or permission
denied) are retried at retry_at, with backoff from 10 seconds to 1 hour. Set the error to NULL to retry sooner.
If the reason is temporary, such as a full queue, later rows with the same key wait for the rejected one.

Two kinds of rows are retried only when you clear the error: rows with a unique key conflict, and rows that
were in flight when all relays stopped for a day or a million other requests. For the latter, first check
whether the task exists.`,
		Example: `  rowlock outbox --dsn postgres://app@db/shop
  rowlock outbox --dsn postgres://app@db/shop --once`,
		Args: cli.Args(0, 0),
	}

	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	connect.PayloadKeys(cmd.Flags())
	var flags relayFlags
	flags.add(cmd.Flags())

	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		relay, err := flags.newRelay(p)
		if err != nil {
			return err
		}
		stopMetrics, err := serveMetrics(cmd.Context(), flags.metricsAddr, relay)
		if err != nil {
			return err
		}
		defer func() { err = cmp.Or(err, stopMetrics()) }()

		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			relay.Tasks = c.TaskAPI
			if flags.once {
				return relayOnce(ctx, relay, out)
			}
			relay.Run(ctx)
			return nil
		})
	}
	return cmd
}

// relayFlags are the flags of 'rowlock outbox'.
type relayFlags struct {
	dsn          string
	table        string
	pollInterval time.Duration
	dbTimeout    time.Duration
	metricsAddr  string
	once         bool
}

func (f *relayFlags) add(flags *pflag.FlagSet) {
	flags.StringVar(&f.dsn, "dsn", "",
		"PostgreSQL URL or key=value string (default: PG* environment variables)")
	flags.StringVar(&f.table, "table", string(library.Default), "outbox table name")
	flags.DurationVar(&f.pollInterval, "poll", time.Second, "polling interval")
	flags.DurationVar(&f.dbTimeout, "db-timeout", 30*time.Second,
		"timeout of a database statement, and of the row locks of a stalled relay")
	flags.StringVar(&f.metricsAddr, "metrics-addr", "",
		"listen address for /metrics, such as 127.0.0.1:7304 (default: disabled)")
	flags.BoolVar(&f.once, "once", false, "exit when the table is empty")
}

// newRelay validates the flags, and returns the relay that they describe. The caller must set the
// relay's Tasks field once it has connected to the servers.
func (f *relayFlags) newRelay(p *cli.Program) (*outbox.Relay, error) {
	if f.pollInterval <= 0 {
		return nil, cli.Usagef("--poll %s: want more than 0", f.pollInterval)
	}
	if f.dbTimeout < time.Second || f.dbTimeout > 24*time.Hour {
		return nil, cli.Usagef("--db-timeout %s: want 1s to 24h", f.dbTimeout)
	}
	if !isPostgresDSN(f.dsn) {
		return nil, cli.Usagef(
			"--dsn: this command supports only PostgreSQL: want a postgres:// URL or a key=value string; " +
				"for SQLite, run the Go package client/outbox/relay in your program")
	}

	config, schema, err := cli.PostgresConfig(f.dsn, "rowlock outbox")
	if err != nil {
		return nil, err
	}

	// A standby would show the rows, but the relay could never claim them.
	config.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsReadWrite

	// The DSN can name a schema, which applies unless --table has its own. A table name is split at
	// its dots when it is quoted, so the schema must not contain one.
	table := f.table
	if schema != "" && !strings.Contains(table, ".") {
		if strings.Contains(schema, ".") {
			return nil, cli.Usagef("--dsn: schema %q: want a name without a dot", schema)
		}
		table = schema + "." + table
	}

	return &outbox.Relay{
		DB:           &database{config: config},
		Table:        library.Table(table),
		TableSetting: "--table SCHEMA.TABLE, or with schema= in --dsn",
		PollInterval: f.pollInterval,
		Timeout:      f.dbTimeout,
		TimeoutName:  "--db-timeout",
		Log:          slog.New(slog.NewTextHandler(p.Stderr, nil)),
		Monitor:      outbox.NewMonitor(library.Table(table)),
	}, nil
}

// relayOnce runs the relay for --once, and prints the totals.
func relayOnce(ctx context.Context, relay *outbox.Relay, out *cli.Output) error {
	total, err := relay.Once(ctx)
	if err != nil {
		return withExitCode(err)
	}
	return out.Print(total, func(t *render.Table) {
		t.Pair("enqueued", fmt.Sprint(total.Enqueued))
		t.Pair("refused", fmt.Sprint(total.Refused))
	})
}

// isPostgresDSN reports whether dsn is empty, or starts like a PostgreSQL URL or a key=value string.
func isPostgresDSN(dsn string) bool {
	start, _, _ := strings.Cut(strings.TrimSpace(dsn), ":")
	// SQLAlchemy's URLs name a driver after the scheme, as in postgresql+psycopg://.
	scheme, _, _ := strings.Cut(start, "+")
	isURL := scheme == "postgres" || scheme == "postgresql"
	return start == "" || isURL || strings.Contains(start, "=")
}

// withExitCode gives the relay's known errors their exit codes. It returns other errors unchanged.
func withExitCode(err error) error {
	switch {
	case errors.Is(err, outbox.ErrTimeout):
		return cli.Exitf(cli.ExitUnavailable, "%s", err)
	case errors.Is(err, outbox.ErrNoTable):
		return cli.Exitf(cli.ExitNotFound, "%s", err)
	case errors.Is(err, outbox.ErrNotOutbox):
		return cli.Exitf(cli.ExitRefused, "%s", err)
	}
	return err
}
