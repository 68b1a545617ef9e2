package task

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/cmd/rowlock/operation"
	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/internal/manual"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func exportCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "export",
		Short: "Export tasks as JSON lines",
		Long: `Export tasks as JSON lines, for use with 'rowlock backup import'.

Each line has the fields of 'rowlock task get -o json'. Payloads and results are embedded as JSON if that
preserves their exact bytes, and otherwise as payload_base64 and result_base64.

Live tasks are exported by default. Use --state to include completed or cancelled tasks, which are written
last. Tasks are read in pages, so the export is not a point-in-time snapshot. An interrupted export prints a
--cursor from which you can resume.`,
		Example: `  rowlock task export --queue mail >mail.jsonl
  rowlock task export --state completed,cancelled --to history.jsonl
  rowlock task export --where 'age > duration("24h")' | jq -r .id`,
		Args: cli.Args(0, 0),
	}
	connect := p.ClientFlags(cmd.Flags())
	e := &export{p: p}
	e.add(cmd.Flags())
	flags := cmd.Flags()
	flags.StringVar(&e.request.Queue, "queue", "", "filter by queue")
	flags.StringVar(&e.request.Kind, "kind", "", "filter by task kind")
	flags.StringVar(&e.request.Where, "where", "", `filter expression, such as 'age > duration("1h")'; see `+manual.Filters)
	flags.StringVar(&e.request.BatchId, "batch", "", "filter by batch ID")
	states := flags.StringSlice("state", nil, "filter by state: "+strings.Join(cli.StateNames(), ", "))
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		list, err := cli.ParseStates(*states)
		if err != nil {
			return err
		}
		e.setStates(list)
		return e.run(cmd, connect)
	}
	return cmd
}

// run exports the live tasks, and then the finished tasks.
func (e *export) run(cmd *cobra.Command, connect *cli.ClientFlags) error {
	if err := e.begin(); err != nil {
		return err
	}
	err := connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
		for ; e.passIndex < len(e.passes); e.passIndex++ {
			if err := e.pass(ctx, c, e.passes[e.passIndex].states); err != nil {
				return e.withResumeHint(ctx, err)
			}
			e.cursor = ""
		}
		warnOfDroppedResults(ctx, e.p, c, &e.request)
		return nil
	})
	return errors.Join(err, e.end(err))
}

func (e *export) pass(ctx context.Context, c *cli.Connection, states []rowlockv1.Task_State) error {
	e.request.States = states
	e.request.Limit = cli.PageSize
	for {
		e.request.Cursor = e.cursor
		resp, err := c.TaskAPI.ListTasks(ctx, &e.request)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(resp.GetTasks(), (*rowlockv1.Task).GetRedacted) {
			return cli.Exitf(cli.ExitRefused, "an export includes payloads, which this token may not read: use the reader role, or 'task list'")
		}
		written, err := e.write(ctx, c, resp.GetTasks())
		if err != nil {
			return err
		}
		e.bar.Add(written)
		e.cursor = resp.GetNextCursor()
		if e.cursor == "" {
			return nil
		}
	}
}

// write writes a page of tasks with their complete journals, and returns the number written. It
// skips a task that is deleted before its journal has been read.
func (e *export) write(ctx context.Context, c *cli.Connection, page []*rowlockv1.Task) (int, error) {
	whole := page[:0]
	for _, t := range page {
		switch err := fetchRestOfJournal(ctx, c, t.GetId(), t.GetJournal(), e.request.GetStale()); {
		case err == nil:
			whole = append(whole, t)
		case !errors.Is(err, client.ErrNotFound):
			return 0, err
		}
	}
	return len(whole), e.lines.Write(whole)
}

// withResumeHint keeps the unfinished file and adds the cursor for resuming to err. It returns err
// unchanged if it is a write or usage error, or if the export has made no progress.
func (e *export) withResumeHint(ctx context.Context, err error) error {
	_, writing := errors.AsType[*cli.WriteError](err)
	code, text := cli.Explain(ctx, err)
	if writing || code == cli.ExitUsage || (e.lines.Count == 0 && e.cursor == "") {
		return err
	}
	e.lines.Keep = true
	how := "append the output of the same command with"
	if e.to != "" {
		how = "repeat the command with"
	}
	cursor := fmt.Sprintf("%s:%d:%s", e.passes[e.passIndex].name, e.lines.Bytes, e.cursor)
	return cli.Exitf(code, "%s; %s written; to continue, %s --cursor %s",
		text, render.Count(e.lines.Count, "task"), how, advice.ShellWord(cursor))
}

// export writes the selected tasks as JSON lines. It lists live and finished tasks in separate
// passes.
type export struct {
	p       *cli.Program
	request rowlockv1.ListTasksRequest
	to      string
	from    string // --cursor

	passes    []exportPass
	passIndex int
	cursor    string
	written   int64 // bytes written by the interrupted export
	lines     *cli.TaskWriter
	bar       *cli.Progress
}

type exportPass struct {
	name   string // identifies the pass in --cursor
	states []rowlockv1.Task_State
}

func (e *export) add(flags *pflag.FlagSet) {
	flags.StringVar(&e.to, "to", "",
		"new output file, or the file to resume with --cursor; has the suffix "+cli.UnfinishedSuffix+" until complete (default: stdout)")
	flags.StringVar(&e.from, "cursor", "", "resume an interrupted export from this cursor")
	flags.BoolVar(&e.request.Stale, "stale", false, "read the member's local state, which may lag behind the leader")
}

// setStates divides the requested states into passes. An empty list selects all live tasks.
func (e *export) setStates(states []rowlockv1.Task_State) {
	live := exportPass{name: "live"}
	finished := exportPass{name: "finished"}
	for _, s := range states {
		if s == rowlockv1.Task_completed || s == rowlockv1.Task_cancelled {
			finished.states = append(finished.states, s)
		} else {
			live.states = append(live.states, s)
		}
	}
	if len(live.states) > 0 || len(states) == 0 {
		e.passes = append(e.passes, live)
	}
	if len(finished.states) > 0 {
		e.passes = append(e.passes, finished)
	}
}

// begin parses --cursor and opens the output.
func (e *export) begin() error {
	if e.from != "" {
		if err := e.parseCursor(); err != nil {
			return err
		}
	}
	var err error
	e.lines, err = cli.OpenTaskWriter(e.p.Stdout, e.to, e.written)
	e.bar = e.p.Progress(-1, "exported", "tasks")
	return err
}

// parseCursor parses --cursor, which has the form PASS:BYTES:CURSOR. BYTES is the size of the
// output so far, and CURSOR is the API's cursor within the pass.
func (e *export) parseCursor() error {
	bad := cli.Usagef("--cursor %q: use the cursor that the interrupted export printed, with the same --state", e.from)
	parts := strings.SplitN(e.from, ":", 3)
	if len(parts) != 3 {
		return bad
	}
	for e.passIndex < len(e.passes) && e.passes[e.passIndex].name != parts[0] {
		e.passIndex++
	}
	bytes, err := strconv.ParseInt(parts[1], 10, 64)
	if err != nil || bytes <= 0 || e.passIndex == len(e.passes) {
		return bad
	}
	e.written = bytes
	e.cursor = parts[2]
	return nil
}

// end finishes the output and, on success, prints the number of exported tasks.
func (e *export) end(failed error) error {
	e.bar.Stop()
	err := e.lines.End(failed)
	if failed == nil && err == nil {
		fmt.Fprintf(e.p.Stderr, "Exported %s.\n", render.Count(e.lines.Count, "task"))
		if e.lines.Count == 0 && len(e.passes[0].states) == 0 {
			fmt.Fprintln(e.p.Stderr, operation.OnlyLiveNote)
		}
	}
	return err
}
