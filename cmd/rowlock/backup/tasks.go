package backup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/backup"
	"github.com/rowlock/rowlock/internal/manual"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/bucket"
	"github.com/rowlock/rowlock/store/extract"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/filter"
)

// backupTasks selects tasks from a backup according to the flags.
type backupTasks struct {
	p      *cli.Program
	from   restoreSourceFlags
	ids    []string
	queue  string
	kind   string
	states []string
	where  string
	all    bool

	sel       extract.Selection
	filter    *filter.Filter
	source    *extract.Source
	name      string
	deletions []deletion   // those in the state that may concern the selection
	remove    func() error // releases the archive or the staged state that source reads
}

func (b *backupTasks) add(flags *pflag.FlagSet) {
	b.from.add(flags)
	flags.StringSliceVar(&b.ids, "id", nil, "filter by task IDs")
	flags.StringVar(&b.queue, "queue", "", "filter by queue")
	flags.StringVar(&b.kind, "kind", "", "filter by task kind")
	flags.StringVar(&b.where, "where", "",
		`filter expression, evaluated as of the backup, such as 'error.contains("timeout")'; see `+manual.Filters)
	flags.StringSliceVar(&b.states, "state", nil, "filter by state: "+strings.Join(cli.StateNames(), ", "))
}

// check validates the flags and builds the selection.
func (b *backupTasks) check() (err error) {
	if b.from.from == "" {
		return cli.Usagef("specify a backup: --from FILE, or a directory or bucket that contains backups")
	}
	if b.filter, err = filter.Compile(b.where); err != nil {
		return cli.Usagef("--where: %s", err)
	}
	b.sel = extract.Selection{Queue: b.queue, Kind: b.kind, NeedsPayload: b.filter.NeedsPayload()}
	for _, arg := range b.ids {
		id, err := task.ParseID(arg)
		if err != nil {
			return cli.Usagef("--id %q is %s", arg, err)
		}
		b.sel.IDs = append(b.sel.IDs, id)
	}
	states, err := cli.ParseStates(b.states)
	for _, s := range states {
		b.sel.States = append(b.sel.States, machineState(s))
	}
	return err
}

// machineState converts an API task state to the state machine's type.
func machineState(word rowlockv1.Task_State) task.State {
	for st := range task.DeadLetter + 1 {
		if st.String() == word.String() {
			return st
		}
	}
	return task.None
}

// selects reports whether any selection flag is set, including --all.
func (b *backupTasks) selects() bool {
	return b.all || b.queue != "" || b.kind != "" || b.where != "" || len(b.states) > 0 || len(b.ids) > 0
}

// open copies the state out of the backup. The caller must call close, even if open fails.
func (b *backupTasks) open(ctx context.Context) (err error) {
	if strings.HasSuffix(strings.SplitN(b.from.from, "?", 2)[0], archive.Suffix) && b.from.toTime == "" && b.from.toIndex == 0 {
		err = b.unpack(ctx)
	} else {
		err = b.stage(ctx)
	}
	if errors.Is(err, extract.ErrKind) {
		return cli.Usagef("%s: %s", b.name, err)
	}
	if err != nil {
		return err
	}
	if !b.filter.All() {
		now := b.source.StateTime().UnixMicro()
		b.sel.Match = func(t *task.Task) (bool, error) { return b.filter.Match(t, now, ctx.Err) }
	}
	return b.explain(ctx)
}

// unpack opens the state in a single archive.
func (b *backupTasks) unpack(ctx context.Context) error {
	keys, err := b.from.keys.keys()
	if err != nil {
		return err
	}
	file, err := backup.Find(ctx, bucket.Open, b.from.from, backup.Latest, b.from.cluster, keys)
	if err != nil {
		return err
	}
	b.name = b.from.from
	b.remove = file.Close
	bar := b.p.Progress(file.Manifest().Body.PlainSize, "copied", "B")
	defer bar.Stop()
	copied := int64(0)
	b.source, err = extract.Open(ctx, file.Reader, extract.Options{Dir: b.from.tempDir, Progress: func(done, _ int64) {
		bar.Add(int(done - copied))
		copied = done
	}})
	return err
}

// stage opens the state at the target point of a destination, by applying the archived log to a
// full backup.
func (b *backupTasks) stage(ctx context.Context) error {
	made, err := b.from.stage(ctx, b.p, slog.New(slog.NewTextHandler(b.p.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})))
	if err != nil {
		return err
	}
	b.name = made.name
	b.remove = made.remove
	b.deletions = slices.DeleteFunc(made.deletions, func(d deletion) bool { return !d.concerns(b.queue) })
	b.source, err = extract.OpenState(made.path, made.time)
	return err
}

func (b *backupTasks) close() error {
	var err error
	if b.source != nil {
		err = b.source.Close()
	}
	if b.remove != nil {
		err = errors.Join(err, b.remove())
	}
	return err
}

// each calls fn for each selected task, in its API form. It returns the requested IDs that are not
// in the backup.
func (b *backupTasks) each(ctx context.Context, fn func(t *rowlockv1.Task) error) (missing []task.ID, err error) {
	return b.source.Tasks(ctx, b.sel, func(t *task.Task) error { return fn(message.ViewTask(t, false)) })
}

// describe returns the backup's name, state time and log index for use in messages.
func (b *backupTasks) describe() string {
	return fmt.Sprintf("%s (state of %s, entry %d)", b.name, b.source.StateTime().UTC().Format(time.RFC3339), b.source.Index())
}
