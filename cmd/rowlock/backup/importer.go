package backup

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// importBatchBytes limits the size of one request. The API accepts up to 4 MiB.
const importBatchBytes = 3 << 20

// importer sends the tasks from a file or a backup to the cluster in batches, and reports the
// results.
type importer struct {
	p       *cli.Program
	confirm *cli.Confirmation
	source  func(fn func(line int, t *rowlockv1.Task) error) error // can be called repeatedly
	total   int

	onConflict  string
	rerun       bool
	dryRun      bool
	labelOrigin bool
	requestID   string

	out         *render.List[importResult]
	tableOutput bool // the output format is a table
	bar         *cli.Progress
	calls       int
	known       map[string]bool // IDs that a dry run would have imported
	families    client.Families
	counts      importCounts
}

// importCounts summarizes the results of an import.
type importCounts struct {
	imported   int
	detached   int            // imported tasks that belonged to a workflow, batch or schedule
	renumbered int            // imported tasks that were given new IDs
	example    string         // describes one renumbered task
	skipped    map[string]int // conflicting or finished tasks, by reason
	refused    map[string]int // rejected tasks, by reason
	warned     map[string]int // imported tasks, by warning
	first      *cli.ExitError // error of the first rejected task
}

// importResult is the result of importing one task.
type importResult struct {
	Line     int    `json:"line,omitempty"`
	ID       string `json:"id"`
	NewID    string `json:"new_id,omitempty"`
	State    string `json:"state,omitempty"`
	HolderID string `json:"holder_id,omitempty"`
	importOrigin
	Reason  string         `json:"reason,omitempty"`
	Error   *render.Status `json:"error,omitempty"`
	Warning string         `json:"warning,omitempty"`
}

// skipSupersededLines counts the tasks in a file, and makes the source skip all but the last record
// of each task. A task that finishes during an export appears twice, and the later record is the
// newer.
func (i *importer) skipSupersededLines() error {
	type at struct {
		id task.ID
		n  int // position among the file's tasks; one line can have several
	}
	var all []at
	if err := i.source(func(_ int, t *rowlockv1.Task) error {
		i.families.Expect(t)
		if id, err := task.ParseID(t.GetId()); err == nil { // An invalid ID is reported later, with its line.
			all = append(all, at{id, i.total})
		}
		i.total++
		return nil
	}); err != nil {
		return err
	}
	slices.SortFunc(all, func(a, b at) int { return cmp.Or(cmp.Compare(a.id, b.id), cmp.Compare(a.n, b.n)) })
	older := map[int]bool{}
	for k := range len(all) - 1 {
		if all[k].id == all[k+1].id {
			older[all[k].n] = true
		}
	}
	if len(older) == 0 {
		return nil
	}
	i.total -= len(older)
	fmt.Fprintf(i.p.Stderr, "Skipped %s superseded by a later line.\n", render.Count(len(older), "line"))
	lines := i.source
	i.source = func(fn func(line int, t *rowlockv1.Task) error) error {
		n := -1
		return lines(func(line int, t *rowlockv1.Task) error {
			n++
			if older[n] {
				return nil
			}
			return fn(line, t)
		})
	}
	return nil
}

// countTasks reads the source once to count its tasks and record them in i.families.
func (i *importer) countTasks() error {
	return i.source(func(_ int, t *rowlockv1.Task) error {
		i.families.Expect(t)
		i.total++
		return nil
	})
}

// run asks for confirmation, imports the tasks and reports the results.
func (i *importer) run(ctx context.Context, tasks rowlockv1.TaskServiceClient, out *cli.Output) error {
	if i.total == 0 {
		return cli.NewList(out, i.table).Close("No tasks.")
	}
	if !i.dryRun {
		what := "import " + render.Count(i.total, "task")
		if i.onConflict == conflictReplace {
			what += " and replace existing ones"
		}
		if err := i.confirm.Ask(i.onConflict == conflictReplace, "%s", what); err != nil {
			return err
		}
	}
	if i.onConflict == conflictFail {
		if err := i.checkNoConflicts(ctx, tasks, out); err != nil {
			return err
		}
	}
	err := i.sendAll(ctx, tasks, out, i.dryRun)
	return i.outcome(ctx, err)
}

// checkNoConflicts does a dry run for --on-conflict fail, and returns an error if any task would be
// skipped or rejected.
func (i *importer) checkNoConflicts(ctx context.Context, tasks rowlockv1.TaskServiceClient, out *cli.Output) error {
	var output bytes.Buffer
	trial := *i
	if err := trial.sendAll(ctx, tasks, out.To(&output), true); err != nil {
		return err
	}
	if n := trial.counts.notImported(); n > 0 {
		if _, err := output.WriteTo(i.p.Stdout); err != nil {
			return err
		}
		return cli.Exitf(cli.ExitRefused, "%d of %s cannot be imported (%s); nothing was imported because of --on-conflict fail",
			n, render.Count(i.total, "task"), trial.counts.reasons())
	}
	return nil
}

// sendAll sends all tasks, in batches that are limited by count and size.
func (i *importer) sendAll(ctx context.Context, tasks rowlockv1.TaskServiceClient, out *cli.Output, dry bool) error {
	i.known = map[string]bool{}
	i.counts = importCounts{skipped: map[string]int{}, refused: map[string]int{}, warned: map[string]int{}}
	i.bar = i.p.Progress(int64(i.total), "imported", "tasks")
	i.out = cli.NewList(out, i.table)
	i.tableOutput = out.People()
	defer i.bar.Stop()
	b := importBatch{}
	err := i.source(func(line int, t *rowlockv1.Task) error {
		if i.labelOrigin {
			originOf(t).label(t)
		}
		if size := proto.Size(t) + 8; len(b.tasks) == cli.IDsPerCall || (len(b.tasks) > 0 && b.bytes+size > importBatchBytes) {
			if err := i.send(ctx, tasks, &b, dry); err != nil {
				return err
			}
		}
		b.add(line, t)
		return nil
	})
	if err == nil && len(b.tasks) > 0 {
		err = i.send(ctx, tasks, &b, dry)
	}
	if closing := i.out.Close(""); err == nil {
		err = closing
	}
	return err
}

type importBatch struct {
	lines []int
	tasks []*rowlockv1.Task
	bytes int
}

func (b *importBatch) add(line int, t *rowlockv1.Task) {
	b.lines = append(b.lines, line)
	b.tasks = append(b.tasks, t)
	b.bytes += proto.Size(t) + 8
}

// send sends one batch, records the results and empties the batch.
func (i *importer) send(ctx context.Context, tasks rowlockv1.TaskServiceClient, b *importBatch, dry bool) error {
	req := &rowlockv1.ImportTasksRequest{Tasks: b.tasks, Rerun: i.rerun, DryRun: dry}
	if !dry {
		req.RequestId = fmt.Sprintf("%s/%d", i.requestID, i.calls)
	}
	if i.onConflict == conflictReplace {
		req.OnConflict = rowlockv1.ImportTasksRequest_replace
	}
	i.families.Complete(req)
	resp, err := tasks.ImportTasks(ctx, req)
	if err != nil {
		return cli.InLine(err, b.lines)
	}
	i.calls++
	var page []importResult
	for k, r := range resp.GetResults() {
		if dry {
			i.trackDryRun(r)
		}
		one := importResult{Line: b.lines[k], ID: r.GetId(), NewID: r.GetNewId(), HolderID: r.GetHolderId(), Reason: r.GetError().GetReason(), Error: render.NewStatus(r.GetError()), importOrigin: originOf(b.tasks[k])}
		if r.GetState() != rowlockv1.Task_unspecified {
			one.State = r.GetState().String()
		}
		i.counts.add(one.Line, r.GetError())
		one.Warning = r.GetWarning()
		if one.Warning != "" {
			i.counts.warned[one.Warning]++
		}
		if one.Error == nil && one.importOrigin != (importOrigin{}) {
			i.counts.detached++
		}
		if one.Error == nil && one.NewID != "" {
			i.counts.renumbered++
			i.counts.example = fmt.Sprintf("%s is %s here", one.ID, one.NewID)
		}
		if one.Error != nil || !i.tableOutput { // The table lists only tasks that were not imported.
			page = append(page, one)
		}
	}
	i.bar.Add(len(b.tasks))
	*b = importBatch{}
	return i.out.Page(page)
}

// trackDryRun corrects the result of a dry run. The server reports parents from earlier batches as
// missing, because a dry run does not store them. trackDryRun clears the error if all missing
// parents would have been imported.
func (i *importer) trackDryRun(r *rowlockv1.ImportResult) {
	missing := slices.ContainsFunc(r.GetMissingParentIds(), func(id string) bool { return !i.known[id] })
	if !missing && len(r.GetMissingParentIds()) > 0 {
		r.Error = nil
	}
	if r.GetError() == nil {
		i.known[r.GetId()] = true
	}
}

// skippedReasons are expected when an import is repeated or partial, and do not make the command
// fail.
var skippedReasons = []string{"task_exists", "unique_taken", "has_dependants", "finished"}

func (c *importCounts) add(line int, why *rowlockv1.Status) {
	switch {
	case why == nil:
		c.imported++
	case slices.Contains(skippedReasons, why.GetReason()):
		c.skipped[why.GetReason()]++
	default:
		c.refused[why.GetReason()]++
		if c.first == nil {
			c.first = &cli.ExitError{Code: cli.ExitCode(why.GetCode()), Text: atLine(line, why.GetMessage())}
		}
	}
}

// atLine prefixes text with a line number, unless line is 0.
func atLine(line int, text string) string {
	if line == 0 {
		return text
	}
	return fmt.Sprintf("line %d: %s", line, text)
}

func total(counts map[string]int) (n int) {
	for _, k := range counts {
		n += k
	}
	return n
}

// notImported returns the number of skipped and rejected tasks.
func (c *importCounts) notImported() int { return total(c.skipped) + total(c.refused) }

// reasons lists why tasks weren't imported, such as "2 task_exists, 1 queue_full".
func (c *importCounts) reasons() string {
	var parts []string
	for _, counts := range []map[string]int{c.skipped, c.refused} {
		for _, reason := range slices.Sorted(maps.Keys(counts)) {
			parts = append(parts, fmt.Sprintf("%d %s", counts[reason], reason))
		}
	}
	return strings.Join(parts, ", ")
}

// table adds a row for each task that was not imported.
func (i *importer) table(t *render.Table, page []importResult) {
	for _, r := range page {
		if r.Error != nil {
			t.Row(r.ID, r.Reason, atLine(r.Line, r.Error.Message))
		}
	}
}

// outcome prints a summary of the import and returns the command's error. If err is not nil, it
// adds advice on how to resume.
func (i *importer) outcome(ctx context.Context, err error) error {
	render.TaskWarnings(i.p.Stderr, i.counts.warned)
	if err != nil {
		code, text := cli.Explain(ctx, err)
		return cli.Exitf(code, "%s; %d of %s are known to be imported; repeat the command to resume without duplicates",
			text, i.counts.imported, render.Count(i.total, "task"))
	}
	verb := "Imported"
	if i.dryRun {
		verb = "Would import"
	}
	fmt.Fprintf(i.p.Stderr, "%s %d of %s%s.\n%s", verb, i.counts.imported, render.Count(i.total, "task"), i.counts.notImportedSummary(), i.renumberedNote()+i.originNote())
	if first := i.counts.first; first != nil {
		return cli.Exitf(first.Code, "%s refused, the first: %s", render.Count(total(i.counts.refused), "task"), first.Text)
	}
	return nil
}

// notImportedSummary returns the part of the summary that counts skipped and rejected tasks.
func (c *importCounts) notImportedSummary() string {
	text := ""
	for _, part := range []struct {
		verb   string
		counts map[string]int
	}{{"skipped", c.skipped}, {"refused", c.refused}} {
		if n := total(part.counts); n > 0 {
			only := importCounts{skipped: part.counts}
			text += fmt.Sprintf("; %d %s (%s)", n, part.verb, only.reasons())
		}
	}
	return text
}

// importOrigin is the workflow, batch or schedule that a task belonged to when it was exported. An
// import does not add the task back to its owner, because the owner has already counted the task as
// finished.
type importOrigin struct {
	WorkflowID string `json:"was_of_workflow_id,omitempty"`
	BatchID    string `json:"was_of_batch_id,omitempty"`
	Schedule   string `json:"was_of_schedule,omitempty"`
}

func originOf(t *rowlockv1.Task) importOrigin {
	return importOrigin{WorkflowID: t.GetWorkflowId(), BatchID: t.GetBatchId(), Schedule: t.GetSchedule()}
}

// Labels that --label-origin adds to tasks.
const (
	labelOriginWorkflow = "origin_workflow"
	labelOriginBatch    = "origin_batch"
	labelOriginSchedule = "origin_schedule"
)

// label adds the origin to the task's labels.
func (o importOrigin) label(t *rowlockv1.Task) {
	if o == (importOrigin{}) {
		return
	}
	labels := map[string]string{}
	for name, value := range map[string]string{
		labelOriginWorkflow: o.WorkflowID, labelOriginBatch: o.BatchID, labelOriginSchedule: o.Schedule,
	} {
		if value != "" {
			labels[name] = value
		}
	}
	maps.Copy(labels, t.GetLabels()) // Existing labels, such as those of an earlier import, take precedence.
	t.Labels = labels
}

// renumberedNote returns a note about imported tasks that were given new IDs, or "" if there are
// none.
func (i *importer) renumberedNote() string {
	if i.counts.renumbered == 0 {
		return ""
	}
	return fmt.Sprintf("%s of these: the IDs belong to other tasks, so new ones are assigned, such as %s; "+
		"-o json lists them all.\n", render.Count(i.counts.renumbered, "task"), i.counts.example)
}

// originNote returns a note about imported tasks that were detached from a workflow, batch or
// schedule, or "" if there are none.
func (i *importer) originNote() string {
	n := i.counts.detached
	if n == 0 {
		return ""
	}
	was := "were"
	kept := "--label-origin records the origin in labels"
	if n == 1 {
		was = "was"
	}
	if i.labelOrigin {
		kept = "labels record the origin"
	}
	return fmt.Sprintf("%s of these %s of a workflow, batch or schedule, which has already counted them as finished, "+
		"and are now detached; %s.\n",
		render.Count(n, "task"), was, kept)
}
