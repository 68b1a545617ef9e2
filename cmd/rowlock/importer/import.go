// Package importer implements 'rowlock import', which migrates tasks from other schedulers and from
// databases.
//
// This package is not for applications; see docs/reference/go-packages.md.
package importer

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/internal/base/outbound"
	"github.com/rowlock/rowlock/internal/importer"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/internal/taskfile"
)

// Command returns the 'rowlock import' command.
func Command(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "import",
		Short: "Import tasks from another scheduler",
		Example: `  rowlock import postgres --query @tasks.sql --dry-run
  rowlock import asynq --redis redis://cache:6379/0 --dry-run`,
	}
	cmd.AddCommand(postgresCommand(p), asynqCommand(p))
	return cmd
}

func postgresCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "postgres",
		Short: "Import tasks from a PostgreSQL query",
		Long: `Import tasks from a PostgreSQL query.

Each row is a task. Column names are the file fields listed in 'rowlock enqueue --help'. unique_key is
required and makes the command safe to repeat. All rows are validated before any is enqueued.

The query runs in a read-only transaction. Without --dsn, the connection uses PGHOST, PGUSER, PGPASSWORD,
PGDATABASE and the other psql environment variables.`,
		Example: `  rowlock import postgres --dsn postgres://app@db/shop --queue mail \
      --query "SELECT 'mail-' || id AS unique_key, payload::json, run_at FROM tasks WHERE state = 'pending'"
  rowlock import postgres --query @tasks.sql --dry-run`,
		Args: cli.Args(0, 0),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	connect.PayloadKeys(cmd.Flags())
	var from importer.Postgres
	var dsn string
	var dryRun bool
	flags := cmd.Flags()
	flags.StringVar(&dsn, "dsn", "", "PostgreSQL URL or key=value string (default: PG* environment variables)")
	flags.StringVar(&from.Query, "query", "", "SELECT statement that returns the tasks, or @file")
	flags.DurationVar(&from.Timeout, "db-timeout", 10*time.Minute, "maximum time to wait for the next row; 0 is no limit")
	flags.StringVar(&from.Queue, "queue", "", "queue for rows that do not specify one")
	flags.BoolVar(&dryRun, "dry-run", false, "validate the rows without enqueueing them")
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		if err := checkFlags(&from); err != nil {
			return err
		}
		file, total, err := readRows(cmd.Context(), dsn, &from)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, file.Close()) }()
		if dryRun {
			return out.Print(importer.Imported{Rows: total}, func(t *render.Table) { t.Pair("tasks", fmt.Sprint(total)) })
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			bar := p.Progress(int64(total), "enqueued", "tasks")
			done, err := importer.Send(ctx, c.TaskAPI, file, bar.Add, cli.InLine)
			bar.Stop()
			if err != nil {
				code, text := cli.Explain(ctx, err)
				return cli.Exitf(code, "%s; %d of %s were enqueued; "+
					"repeat the command to resume", text, done.Enqueued+done.Existing, render.Count(total, "row"))
			}
			if err := out.Print(done, func(t *render.Table) {
				t.Pair("enqueued", fmt.Sprint(done.Enqueued))
				t.Pair("there before", fmt.Sprint(done.Existing))
				if done.Refused > 0 {
					t.Pair("refused", fmt.Sprint(done.Refused))
				}
			}); err != nil {
				return err
			}
			if done.Refused > 0 {
				return cli.Exitf(cli.ExitRefused, "%s refused, the first in %s", render.Count(done.Refused, "row"), done.FirstRejection)
			}
			return nil
		})
	}
	return cmd
}

// queryEnd matches a final semicolon and any comments after it.
var queryEnd = regexp.MustCompile(`;\s*(--[^\n]*\s*)*$`)

func checkFlags(s *importer.Postgres) error {
	if s.Timeout < 0 {
		return cli.Usagef("--db-timeout %s: want 0s or more", s.Timeout)
	}
	if path, ok := strings.CutPrefix(s.Query, "@"); ok {
		text, err := input.ReadFile(path)
		if err != nil {
			return cli.Usagef("--query: %s", err)
		}
		if text, err = input.Text(text); err != nil {
			return cli.Usagef("--query: %s: %s", path, err)
		}
		s.Query = string(text)
	}
	s.Query = queryEnd.ReplaceAllString(s.Query, "")
	if input.Trim(s.Query) == "" {
		return cli.Usagef("--query is required: a SELECT statement that returns the tasks")
	}
	return nil
}

// readRows connects to the database and runs the query.
func readRows(ctx context.Context, dsn string, s *importer.Postgres) (*taskfile.File, int, error) {
	config, schema, err := cli.PostgresConfig(dsn, "rowlock import")
	if err != nil {
		return nil, 0, err
	}
	s.Schema = schema
	db, err := cli.ConnectPostgres(ctx, config)
	if err != nil {
		return nil, 0, err
	}
	defer cli.ClosePostgres(ctx, db)
	file, rows, err := s.Tasks(ctx, db)
	if stall, ok := errors.AsType[*outbound.StallError](err); ok {
		return nil, 0, cli.Exitf(cli.ExitUnavailable, "the database sent no row for %s (--db-timeout); nothing was enqueued", stall.After)
	}
	if refusal, ok := errors.AsType[*pgconn.PgError](err); ok {
		return nil, 0, cli.Exitf(cli.ExitRefused, "the database rejected the query: %s%s", refusal.Message, s.Position(refusal))
	}
	if err != nil {
		return nil, 0, cli.Exitf(cli.ExitRefused, "%s; nothing was enqueued", err)
	}
	return file, rows, nil
}
