package importer

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/importer"
	"github.com/rowlock/rowlock/internal/importer/asynq"
	"github.com/rowlock/rowlock/internal/render"
)

func asynqCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "asynq",
		Short: "Import asynq tasks from Redis",
		Long: `Import asynq (github.com/hibiken/asynq) tasks from Redis.

Pending, scheduled and retry tasks are enqueued in queues with the same names. Archived tasks become dead
letters. Active, completed and aggregating tasks are skipped. Repeating the command creates no duplicates.

By default Redis is not modified, so stop the asynq servers first or tasks will run twice. --take removes each
task from asynq before enqueueing it, so asynq can keep running. Run the command again to import new or
previously active tasks, and always after an interruption.`,
		Example: `  rowlock import asynq --redis redis://:password@cache:6379/0 --dry-run
  rowlock import asynq --redis redis://:password@cache:6379/0 --take
  rowlock import asynq --from email:urgent --queue email-urgent`,
		Args: cli.Args(0, 0),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	connect.PayloadKeys(cmd.Flags())
	var m importer.Asynq
	var url string
	flags := cmd.Flags()
	flags.StringVar(&url, "redis", "redis://127.0.0.1:6379/0",
		"redis://[USER[:PASSWORD]@]HOST:PORT/NUMBER, or rediss:// for TLS; also reads REDISCLI_AUTH")
	flags.StringSliceVar(&m.From, "from", nil, "asynq queues to import (default: all)")
	flags.StringVar(&m.Queue, "queue", "", "destination queue for all tasks (default: the original queue name)")
	flags.BoolVar(&m.Take, "take", false, "remove imported tasks from Redis, so that asynq can keep running")
	flags.BoolVar(&m.DryRun, "dry-run", false, "validate the tasks without enqueueing them")
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		ctx := cmd.Context()
		if m.Source, err = asynq.Dial(ctx, url); err != nil {
			return cli.Exitf(cli.ExitUnavailable, "cannot connect to Redis: %s", err)
		}
		defer func() { err = errors.Join(err, m.Source.Close()) }()
		places, err := m.Find(ctx)
		if err != nil {
			return cli.Exitf(cli.ExitRefused, "%s; nothing was enqueued", err)
		}
		if m.DryRun {
			if err := m.Move(ctx, places, func(int) {}); err != nil {
				return cli.Exitf(cli.ExitRefused, "%s", err)
			}
			return report(out, &m)
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			m.Tasks = c.TaskAPI
			bar := p.Progress(int64(len(places)), "moved", "tasks")
			err := m.Move(ctx, places, bar.Add)
			bar.Stop()
			render.TaskWarnings(p.Stderr, m.Warned)
			if err != nil {
				code, text := cli.Explain(ctx, err)
				return cli.Exitf(code, "%s; %d of %s were imported; "+
					"repeat the command to resume", text, m.Done.Enqueued+m.Done.DeadLetters+m.Done.Existing,
					render.Count(len(places), "task"))
			}
			return report(out, &m)
		})
	}
	return cmd
}

func report(out *cli.Output, m *importer.Asynq) error {
	done := &m.Done
	if err := out.Print(done, func(t *render.Table) {
		if m.DryRun {
			t.Pair("tasks", fmt.Sprint(done.Tasks))
		} else {
			t.Pair("enqueued", fmt.Sprint(done.Enqueued))
			t.Pair("dead letters", fmt.Sprint(done.DeadLetters))
			t.Pair("there before", fmt.Sprint(done.Existing))
		}
		if done.Refused > 0 {
			t.Pair("refused", fmt.Sprint(done.Refused))
		}
		if done.Running > 0 {
			t.Pair("running in asynq", fmt.Sprint(done.Running))
		}
	}); err != nil {
		return err
	}
	if done.Refused > 0 {
		return cli.Exitf(cli.ExitRefused, "%s refused, the first: %s", render.Count(done.Refused, "task"), done.FirstRejection)
	}
	return nil
}
