package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/backup"
	"github.com/rowlock/rowlock/internal/base/excerpt"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/extract"
	"github.com/rowlock/rowlock/task"
)

func diffCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "diff BACKUP BACKUP",
		Short: "Show what changed between two backups",
		Long: `Show what changed between two backups.

The summary counts added, changed, finished and removed live tasks by queue and state, and lists changed
queues and schedules. Changed fields are shown for up to --limit tasks. Field names match 'rowlock task get -o
json', with 'error' for the last error. Long values are truncated.

Both backups are first copied to a temporary directory and verified. Memory use does not depend on the number
of tasks. See 'rowlock backup inspect --help' for the forms of BACKUP.`,
		Example: "  rowlock backup diff --from /var/backups/rowlock 1048576 latest\n  rowlock backup diff monday.rowlock tuesday.rowlock -o json",
		Args:    cli.Args(2, 2),
	}
	var w backupSelector
	w.add(cmd)
	temp := cmd.Flags().String("temp-dir", "", "directory for the copies (default: system temporary directory)")
	refuseDash(cmd.Flags(), "temp-dir")
	limit := cmd.Flags().Int("limit", 20, "maximum number of tasks to show in detail")
	out := p.OutputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *limit < 0 {
			return cli.Usagef("--limit %d: want 0 or more", *limit)
		}
		keys, err := w.read.keys()
		if err != nil {
			return err
		}
		view, err := diff(p, cmd, &w, args, keys, *temp, *limit)
		if err != nil {
			return err
		}
		return out.Print(view, view.table)
	}
	return cmd
}

func diff(p *cli.Program, cmd *cobra.Command, w *backupSelector, args []string, keys archive.Keys, temp string, limit int) (view diffView, err error) {
	ctx := cmd.Context()
	var sources [2]*extract.Source
	var sides [2]diffSide
	for i, arg := range args {
		sources[i], sides[i], err = openDiffSide(ctx, p, cmd, w, arg, keys, temp)
		if err != nil {
			return view, err
		}
		defer func() { err = errors.Join(err, sources[i].Close()) }()
	}
	d, err := backup.Diff(ctx, sources[0], sources[1], limit)
	if err != nil {
		return view, err
	}
	return newDiffView(sides, d)
}

// openDiffSide opens one of the two backups to compare.
func openDiffSide(ctx context.Context, p *cli.Program, cmd *cobra.Command, w *backupSelector, arg string, keys archive.Keys, temp string) (*extract.Source, diffSide, error) {
	o, err := w.find(cmd, []string{arg}, keys)
	if err != nil {
		return nil, diffSide{}, err
	}
	defer func() { _ = o.Close() }() // The backup was only read.
	show := p.Phases("B")
	defer show.Stop()
	s, err := extract.Open(ctx, o.Reader, extract.Options{Dir: temp, Progress: func(done, total int64) { show.Show("reading "+arg, done, total) }})
	if err != nil {
		return nil, diffSide{}, fmt.Errorf("%s: %w", o.Name, err)
	}
	m := o.Manifest()
	return s, diffSide{o.Name, m.Timeline, m.Index, m.StateTime, m.Hash, m.LiveTasks}, nil
}

type diffSide struct {
	Name      string    `json:"name"`
	Timeline  string    `json:"timeline"`
	Index     uint64    `json:"index"`
	StateTime time.Time `json:"state_time"`
	StateHash string    `json:"state_hash"`
	LiveTasks uint64    `json:"live_tasks"`
}

// diffView is the output of 'rowlock backup diff'.
type diffView struct {
	From           diffSide     `json:"from"`
	To             diffSide     `json:"to"`
	Same           bool         `json:"same"`
	UnchangedTasks uint64       `json:"unchanged_tasks"`
	Tasks          []diffCount  `json:"tasks"`
	Queues         []diffChange `json:"queues"`
	Schedules      []diffChange `json:"schedules"`
	Examples       []diffTask   `json:"examples"`
	MoreTasks      uint64       `json:"more_tasks"`
}

type diffCount struct {
	Queue  string `json:"queue"`
	Change string `json:"change"`
	From   string `json:"from,omitempty"`
	To     string `json:"to,omitempty"`
	Count  uint64 `json:"count"`
}

type diffTask struct {
	ID     string `json:"id"`
	Queue  string `json:"queue"`
	Change string `json:"change"`
	From   string `json:"from,omitempty"`
	To     string `json:"to,omitempty"`
	// Fields lists the changed fields of a task that is in both backups.
	Fields     []diffField `json:"fields,omitempty"`
	MoreFields int         `json:"more_fields,omitempty"`
}

type diffChange struct {
	Name   string   `json:"name"`
	Change string   `json:"change"`
	Fields []string `json:"fields,omitempty"`
}

func newDiffView(sides [2]diffSide, d backup.Difference) (diffView, error) {
	v := diffView{
		From: sides[0], To: sides[1], Same: sides[0].StateHash == sides[1].StateHash, UnchangedTasks: d.Unchanged, MoreTasks: d.More,
		Tasks: []diffCount{}, Queues: diffChanges(d.Queues), Schedules: diffChanges(d.Schedules), Examples: []diffTask{},
	}
	for _, c := range d.Tasks {
		v.Tasks = append(v.Tasks, diffCount{c.Queue, c.Change, stateName(c.From), stateName(c.To), c.Count})
	}
	for _, e := range d.Examples {
		one := diffTask{ID: e.ID.String(), Queue: e.Queue, Change: e.Change, From: stateName(e.From), To: stateName(e.To)}
		var err error
		if one.Fields, one.MoreFields, err = diffFields(e); err != nil {
			return v, err
		}
		v.Examples = append(v.Examples, one)
	}
	return v, nil
}

func diffChanges(list []backup.Change) []diffChange {
	out := []diffChange{}
	for _, c := range list {
		out = append(out, diffChange(c))
	}
	return out
}

// stateName returns the name of a state, or "" if the task does not exist in the backup.
func stateName(s task.State) string {
	if s == task.None {
		return ""
	}
	return s.String()
}

func (v diffView) table(t *render.Table) {
	t.Head("what", "change", "from", "to", "count")
	for _, side := range []diffSide{v.From, v.To} {
		t.Row(fmt.Sprintf("index %d of %s", side.Index, side.StateTime.UTC().Format(time.RFC3339)), "", "", "", render.Count(side.LiveTasks, "live task"))
	}
	t.Row("tasks", "unchanged", "", "", fmt.Sprint(v.UnchangedTasks))
	for _, c := range v.Tasks {
		t.Row("tasks of queue "+c.Queue, c.Change, c.From, c.To, fmt.Sprint(c.Count))
	}
	for _, c := range v.Queues {
		t.Row("queue "+c.Name, c.Change, "", strings.Join(c.Fields, "; "), "")
	}
	for _, c := range v.Schedules {
		t.Row("schedule "+c.Name, c.Change, "", strings.Join(c.Fields, "; "), "")
	}
	for _, e := range v.Examples {
		t.Row("task "+e.ID, e.Change, e.From, e.To, "")
		for _, f := range e.Fields {
			if f.Name != "state" {
				t.Row("  "+f.Name, "", cmp.Or(f.From, "none"), cmp.Or(f.To, "none"), "")
			}
		}
		if e.MoreFields > 0 {
			t.Row("  further fields", "", "", "", fmt.Sprint(e.MoreFields))
		}
	}
	if v.MoreTasks > 0 {
		t.Row("more tasks", "", "", "", fmt.Sprint(v.MoreTasks))
	}
}

const (
	// diffFieldsMax is the maximum number of fields shown for one task.
	diffFieldsMax = 20
	// diffValueMax is the maximum number of characters shown for one value.
	diffValueMax = 200
)

// diffField is a changed task field, with both values as JSON. A value is empty if the field is not
// set in that backup.
type diffField struct {
	Name string `json:"field"`
	From string `json:"from,omitempty"`
	To   string `json:"to,omitempty"`
}

// comparedTask is the JSON form of a task, with the list of errors replaced by the message of the
// last error.
type comparedTask struct {
	render.Task
	Error string `json:"error,omitempty"`
}

func newComparedTask(t *task.Task) comparedTask {
	c := comparedTask{Task: render.NewTask(message.ViewTask(t, false))}
	if n := len(c.Errors); n > 0 {
		c.Error = c.Errors[n-1].Message
	}
	c.Errors = nil
	return c
}

// diffFields returns up to diffFieldsMax changed fields of a task that is in both backups, and the
// number of fields omitted.
func diffFields(c backup.TaskChange) (fields []diffField, more int, err error) {
	if c.Was == nil || c.Is == nil {
		return nil, 0, nil
	}
	all, err := backup.Fields(newComparedTask(c.Was), newComparedTask(c.Is))
	for i, f := range all {
		if i == diffFieldsMax {
			return fields, len(all) - i, err
		}
		from := excerpt.MarkedRunes(f.From, diffValueMax)
		to := excerpt.MarkedRunes(f.To, diffValueMax)
		fields = append(fields, diffField{f.Name, from, to})
	}
	return fields, 0, err
}
