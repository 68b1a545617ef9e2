package backup

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

func extractCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "extract",
		Short: "Extract tasks from a backup without restoring it",
		Long: `Extract tasks from a backup without restoring it.

No server is required. The backup is copied and verified first, and rejected if it is corrupt. --from is an
archive or a backup destination. For a destination, the latest state is used unless you pass --to-time or
--to-index. That state includes any deletions, so the command lists the last ones with the --to-index that
precedes each. An empty selection is not an error.

Live tasks are selected by default. Use --state to include completed or cancelled tasks, which are listed
last. Ages in --where are relative to the time of the backup.

--to writes JSON lines in the format of 'rowlock task export', for use with 'rowlock backup import'. The file
is renamed into place when it is complete.`,
		Example: `  rowlock backup extract --from /backups --queue mail --state dead_letter
  rowlock backup extract --from monday.rowlock --where 'labels.customer == "17"' --to lost.jsonl
  rowlock backup extract --from s3://backups/prod --id 000000000001A -o json`,
		Args: cli.Args(0, 0),
	}
	out := p.OutputFlag(cmd)
	b := &backupTasks{p: p}
	b.add(cmd.Flags())
	to := ""
	cmd.Flags().StringVar(&to, "to", "", "new file to write JSON lines to, or - for stdout")
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		if err := b.check(); err != nil {
			return err
		}
		if to != "" && cmd.Flags().Changed("output") {
			return cli.Usagef("--to writes JSON lines: omit -o")
		}
		ctx := cmd.Context()
		defer func() { err = errors.Join(err, b.close()) }()
		if err := b.open(ctx); err != nil {
			return err
		}
		sink, err := newSink(p, out, to)
		if err != nil {
			return err
		}
		return b.extract(ctx, sink)
	}
	return cmd
}

// taskSink receives extracted tasks.
type taskSink interface {
	Write(tasks []*rowlockv1.Task) error
	End(failed error) error // failed is not nil if the output is incomplete.
}

func newSink(p *cli.Program, out *cli.Output, to string) (taskSink, error) {
	switch to {
	case "":
		return &taskList{cli.NewList(out, render.Tasks(p.Now()))}, nil
	case "-":
		to = ""
	}
	return cli.OpenTaskWriter(p.Stdout, to, 0)
}

// taskList is a taskSink that prints tasks like 'rowlock task list'.
type taskList struct{ *render.List[render.Task] }

func (l *taskList) Write(tasks []*rowlockv1.Task) error { return l.Page(render.NewTasks(tasks)) }

func (l *taskList) End(error) error { return l.Close("No tasks.") }

// extractPage and extractBytes limit the tasks that are written at a time.
const extractPage, extractBytes = 256, 2 << 20

// extract writes the selected tasks.
func (b *backupTasks) extract(ctx context.Context, sink taskSink) error {
	var page []*rowlockv1.Task
	count := 0
	size := 0
	flush := func() error {
		count += len(page)
		err := sink.Write(page)
		page = nil
		size = 0
		return err
	}
	missing, err := b.each(ctx, func(t *rowlockv1.Task) error {
		page = append(page, t)
		size += proto.Size(t)
		if len(page) < extractPage && size < extractBytes {
			return nil
		}
		return flush()
	})
	if err == nil {
		err = flush()
	}
	if err = errors.Join(err, sink.End(err)); err != nil {
		return err
	}
	fmt.Fprintf(b.p.Stderr, "Extracted %s from %s.\n", render.Count(count, "task"), b.describe())
	return b.missingError(missing)
}

// missingError returns an error for task IDs that were not found in the backup, or nil if ids is
// empty.
func (b *backupTasks) missingError(ids []task.ID) error {
	if len(ids) == 0 {
		return nil
	}
	return cli.Exitf(cli.ExitNotFound, "%s from --id not found in the backup; the first is %s", render.Count(len(ids), "task"), ids[0])
}
