package backup

import (
	"context"
	"errors"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/taskfile"
	"github.com/rowlock/rowlock/internal/taskfile/record"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// sourceName returns the name of an input file for use in messages.
func sourceName(path string) string {
	if path == "-" {
		return "stdin"
	}
	return path
}

func importCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "import [FILE]",
		Short: "Import exported or extracted tasks, keeping their IDs",
		Long: `Import exported or extracted tasks, keeping their IDs.

FILE contains JSON lines from 'rowlock task export', 'rowlock dlq export' or 'rowlock backup extract'; use -
for stdin. The whole file is validated before anything is sent. To import directly from a backup, pass --from
and a selection.

Tasks keep their IDs, attempts, errors and timestamps. Dead letters remain dead letters, and running tasks
become pending, or dead letters if they allow one worker death. A blocked task is imported only if its parents
exist or precede it in the file. If a task appears more than once, the last line is used. Completed and
cancelled tasks are skipped unless you pass --rerun. Imported tasks are detached from their workflow, batch or
schedule, which has already counted them as finished; --label-origin records the origin in labels.

IDs are not unique across clusters. If an ID belongs to a task with a different enqueue time, the imported
task gets a new ID, and its imported dependents refer to that ID. Import parents and children together.

A task conflicts if it already exists, live or in the history, or if its unique key is in use. Repeating an
import, even after a crash, therefore creates no duplicates. --on-conflict selects the behavior:

  skip     skip and report conflicting tasks (default)
  replace  replace live tasks that are not running; skip other conflicts
  fail     check all tasks first, and import nothing if any conflicts`,
		Example: `  rowlock backup import dead.jsonl --dry-run
  rowlock backup import dead.jsonl --yes
  rowlock backup import --from /backups --queue mail --state dead_letter --dry-run
  rowlock task export --queue mail --addr old:7300 | rowlock backup import - --yes`,
		Args: cli.Args(0, 1),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	i := &importer{p: p, confirm: p.YesFlag(cmd)}
	i.add(cmd.Flags())
	b := &backupTasks{p: p}
	b.add(cmd.Flags())
	cmd.Flags().BoolVar(&b.all, "all", false, "with --from, import all live tasks in the backup")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := i.check(); err != nil {
			return err
		}
		switch {
		case len(args) == 1 && b.selects(): // --from alone is no conflict, because it may come from the environment.
			return cli.Usagef("specify either a file, or --from with a selection: --where, --queue, --state or --id")
		case len(args) == 1:
			return i.importFile(cmd, connect, out, args[0])
		case b.from.from == "":
			return cli.Usagef("missing argument: want 'rowlock backup import FILE', or --from with a selection")
		case !b.selects():
			return cli.Usagef("select tasks with --where, --queue, --state, --id or --all; " +
				"tasks that have since completed and left the history will run again")
		}
		return i.importBackup(cmd, connect, out, b)
	}
	return cmd
}

// Values of --on-conflict.
const (
	conflictSkip    = "skip"
	conflictReplace = "replace"
	conflictFail    = "fail"
)

func (i *importer) add(flags *pflag.FlagSet) {
	flags.StringVar(&i.onConflict, "on-conflict", conflictSkip, "action when an ID or unique key is in use: skip, replace or fail")
	flags.BoolVar(&i.rerun, "rerun", false, "also import completed and cancelled tasks, and run them again")
	flags.BoolVar(&i.labelOrigin, "label-origin", false,
		"record each task's origin in these labels: "+labelOriginWorkflow+", "+labelOriginBatch+", "+labelOriginSchedule)
	flags.BoolVar(&i.dryRun, "dry-run", false, "check each task independently and report the result without importing")
	flags.StringVar(&i.requestID, "request-id", "", "idempotency key; a retry within 24h returns the same results (default: random)")
}

func (i *importer) check() error {
	switch i.onConflict {
	case conflictSkip, conflictReplace, conflictFail:
	default:
		return cli.Usagef("--on-conflict %q: want skip, replace or fail", i.onConflict)
	}
	if len(i.requestID) > cli.RequestIDMax {
		return cli.Usagef("--request-id of %d bytes: want at most %d", len(i.requestID), cli.RequestIDMax)
	}
	if i.requestID == "" {
		i.requestID = cli.NewRequestID()
	}
	return nil
}

// importFile imports tasks from a file of JSON lines.
func (i *importer) importFile(cmd *cobra.Command, connect *cli.ClientFlags, out *cli.Output, path string) (err error) {
	file, err := taskfile.Open(cmd.Context(), path, i.p.Stdin, "")
	if err != nil {
		return cli.Usagef("%s", err)
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	i.source = func(fn func(int, *rowlockv1.Task) error) error { return record.Each(file, fn) }
	if err := i.skipSupersededLines(); err != nil {
		return cli.Usagef("%s: %s; nothing was imported", sourceName(path), err)
	}
	return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error { return i.run(ctx, c.TaskAPI, out) })
}

// importBackup imports the selected tasks from a backup.
func (i *importer) importBackup(cmd *cobra.Command, connect *cli.ClientFlags, out *cli.Output, b *backupTasks) (err error) {
	if err := b.check(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.close()) }()
	if err := b.open(cmd.Context()); err != nil {
		return err
	}
	var missing []task.ID
	i.source = func(fn func(line int, t *rowlockv1.Task) error) (err error) {
		missing, err = b.each(cmd.Context(), func(t *rowlockv1.Task) error { return fn(0, t) })
		return err
	}
	if err := i.countTasks(); err != nil {
		return err
	}
	if err := b.missingError(missing); err != nil {
		return err
	}
	return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error { return i.run(ctx, c.TaskAPI, out) })
}
