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

	"github.com/spf13/cobra"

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
	connect, out := p.ClientFlags(cmd.Flags()), p.OutputFlag(cmd)
	connect.PayloadKeys(cmd.Flags())
	o := outbox.Relay{TimeoutName: "--db-timeout", TableSetting: "--table SCHEMA.TABLE, or with schema= in --dsn"}
	var dsn, table, metricsAddr string
	var once bool
	flags := cmd.Flags()
	flags.StringVar(&dsn, "dsn", "", "PostgreSQL URL or key=value string (default: PG* environment variables)")
	flags.StringVar(&table, "table", string(library.Default), "outbox table name")
	flags.DurationVar(&o.PollInterval, "poll", time.Second, "polling interval")
	flags.DurationVar(&o.Timeout, "db-timeout", 30*time.Second, "timeout of a database statement, and of the row locks of a stalled relay")
	flags.StringVar(&metricsAddr, "metrics-addr", "", "listen address for /metrics, such as 127.0.0.1:7304 (default: disabled)")
	flags.BoolVar(&once, "once", false, "exit when the table is empty")
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		if o.PollInterval <= 0 {
			return cli.Usagef("--poll %s: want more than 0", o.PollInterval)
		}
		if o.Timeout < time.Second || o.Timeout > 24*time.Hour {
			return cli.Usagef("--db-timeout %s: want 1s to 24h", o.Timeout)
		}
		if !isPostgres(dsn) {
			return cli.Usagef("--dsn: this command supports only PostgreSQL: want a postgres:// URL or a key=value string; " +
				"for SQLite, run the Go package client/outbox/relay in your program")
		}
		config, schema, err := cli.PostgresConfig(dsn, "rowlock outbox")
		if err != nil {
			return err
		}
		if schema != "" && !strings.Contains(table, ".") {
			if strings.Contains(schema, ".") {
				return cli.Usagef("--dsn: schema %q: want a name without a dot", schema)
			}
			table = schema + "." + table
		}
		o.Log = slog.New(slog.NewTextHandler(p.Stderr, nil))
		o.DB, o.Table = &database{config: config}, library.Table(table)
		o.Monitor = outbox.NewMonitor(o.Table)
		stopMetrics, err := serveMetrics(cmd.Context(), metricsAddr, &o)
		if err != nil {
			return err
		}
		defer func() { err = cmp.Or(err, stopMetrics()) }()
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			o.Tasks = c.TaskAPI
			if !once {
				o.Run(ctx)
				return nil
			}
			total, err := o.Once(ctx)
			if err != nil {
				return withExitCode(err)
			}
			return out.Print(total, func(t *render.Table) {
				t.Pair("enqueued", fmt.Sprint(total.Enqueued))
				t.Pair("refused", fmt.Sprint(total.Refused))
			})
		})
	}
	return cmd
}

// isPostgres reports whether dsn is empty, or starts like a PostgreSQL URL or a key=value string.
func isPostgres(dsn string) bool {
	start, _, _ := strings.Cut(strings.TrimSpace(dsn), ":")
	scheme, _, _ := strings.Cut(start, "+") // SQLAlchemy appends its driver
	return start == "" || scheme == "postgres" || scheme == "postgresql" || strings.Contains(start, "=")
}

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
