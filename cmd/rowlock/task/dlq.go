package task

import (
	"context"
	"errors"
	"fmt"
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
	"github.com/rowlock/rowlock/task/filter"
)

// DLQCommand returns the 'rowlock dlq' command.
func DLQCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "dlq",
		Short:   "Inspect, retry and purge dead letters",
		Example: "  rowlock dlq groups --queue mail\n  rowlock dlq retry --queue mail",
	}
	cmd.AddCommand(dlqListCommand(p), dlqGroupsCommand(p), dlqGetCommand(p), dlqRetryCommand(p), dlqPurgeCommand(p), dlqExportCommand(p))
	addSearchFlags(p, cmd.Commands())
	return cmd
}

// deadLetters contains the flags that select dead letters.
type deadLetters struct {
	queue string
	kind  string
	where string
	group string
	all   bool
}

func (d *deadLetters) add(flags *pflag.FlagSet) {
	flags.StringVar(&d.queue, "queue", "", "select dead letters in this queue")
	flags.StringVar(&d.kind, "kind", "", "filter by task kind")
	flags.StringVar(&d.where, "where", "", `filter expression, such as 'error.contains("timeout")'; see `+manual.Filters)
	flags.StringVar(&d.group, "group", "", "filter by error fingerprint (see 'rowlock dlq groups')")
	flags.BoolVar(&d.all, "all", false, "select dead letters in all queues")
}

// check rejects an empty or contradictory selection.
func (d *deadLetters) check(ids []string) error {
	switch {
	case len(ids) > 0 && (d.all || d.queue != "" || d.kind != "" || d.where != "" || d.group != ""):
		return cli.Usagef("unexpected argument %q: use either IDs or a selection with --where, --group, --queue or --all", ids[0])
	case d.all && d.queue != "":
		return cli.Usagef("--all and --queue are mutually exclusive")
	case len(ids) == 0 && !d.all && d.queue == "" && d.where == "" && d.group == "":
		return cli.Usagef("select dead letters with IDs, --where FILTER, --group FINGERPRINT, --queue QUEUE, or --all")
	}
	return d.checkGroup()
}

func (d *deadLetters) checkGroup() error {
	if d.group == "" {
		return nil
	}
	if _, err := filter.ParsePrint(d.group); err != nil {
		return cli.Usagef("--group: %s", err)
	}
	return nil
}

// filter combines --group and --where into one filter expression.
func (d *deadLetters) filter() string {
	switch {
	case d.group == "":
		return d.where
	case d.where == "":
		return fmt.Sprintf("fingerprint == %q", d.group)
	}
	return fmt.Sprintf("fingerprint == %q && (%s)", d.group, d.where)
}

func (d *deadLetters) selection() client.Selection {
	return client.Selection{Queue: d.queue, Kind: d.kind, States: []client.State{client.DeadLetter}, Where: d.filter()}
}

// describe returns the selection as a phrase that follows a count such as "the 12 dead letters".
func (d *deadLetters) describe() string {
	text := " in all queues"
	if d.queue != "" {
		text = " in queue " + d.queue
	}
	if d.kind != "" {
		text = " of kind " + d.kind + text
	}
	if d.group != "" {
		text += " of group " + d.group
	}
	if d.where != "" {
		text += " that match"
	}
	return text
}

func (d *deadLetters) request() *rowlockv1.ListTasksRequest {
	return &rowlockv1.ListTasksRequest{
		Queue: d.queue, Kind: d.kind, Where: d.filter(), States: []rowlockv1.Task_State{rowlockv1.Task_dead_letter}, OmitPayload: true,
	}
}

// deadLetterChange implements 'dlq retry' and 'dlq purge'.
type deadLetterChange struct {
	operation.Runner
	dead deadLetters
}

// runE returns the command's RunE function. It uses change if dead letters are given by ID, and
// starts a bulk operation otherwise.
func (d *deadLetterChange) runE(connect *cli.ClientFlags, out *cli.Output, change func(c *cli.Connection) bulk) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		if err := d.dead.check(args); err != nil {
			return err
		}
		if len(args) == 0 {
			return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
				return d.Run(ctx, cmd, c, out, d.dead.selection(), d.dead.describe())
			})
		}
		if err := d.OnlyIDs(cmd); err != nil {
			return err
		}
		ids, err := d.Program.TaskIDs(args)
		if err != nil {
			return err
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error { return d.direct(ctx, c, out, ids, change(c)) })
	}
}

// direct checks that all the tasks are dead letters, and then changes them.
func (d *deadLetterChange) direct(ctx context.Context, c *cli.Connection, out *cli.Output, ids []string, change bulk) error {
	for _, id := range ids {
		if _, err := getDeadLetter(ctx, c, id, true); err != nil {
			return err
		}
	}
	// A retry of explicitly named tasks needs no confirmation.
	if d.Destroys {
		if err := d.Confirm.Ask(true, "%s %s", d.Verb, render.Count(len(ids), "dead letter")); err != nil {
			return err
		}
	}
	if d.Action == client.RetryAction {
		return runPlainRetry(ctx, d.Program, c, out, change, new(strings.Builder), ids)
	}
	return change.run(ctx, out, ids)
}

func dlqListCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List dead letters with their reason and last error",
		Example: "  rowlock dlq list --queue mail\n  rowlock dlq list -o json",
		Args:    cli.Args(0, 0),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	page := cli.NewListing(cmd)
	connect.PayloadKeys(cmd.Flags())
	var dead deadLetters
	cmd.Flags().StringVar(&dead.queue, "queue", "", "filter by queue")
	cmd.Flags().StringVar(&dead.kind, "kind", "", "filter by task kind")
	cmd.Flags().StringVar(&dead.where, "where", "", "filter expression; see "+manual.Filters)
	cmd.Flags().StringVar(&dead.group, "group", "", "filter by error fingerprint (see 'rowlock dlq groups')")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := dead.checkGroup(); err != nil {
			return err
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			page.Empty = func() string { return explainNoTasks(ctx, c, dead.request()) }
			if err := listTasks(ctx, p, c, out, page, dead.request(), render.Tasks(p.Now())); err != nil || dead.queue == "" || !out.People() {
				return err
			}
			return noteDeadLetterQueue(ctx, p, c, dead.queue)
		})
	}
	return cmd
}

// noteDeadLetterQueue prints a note if a queue moves its dead letters to another queue.
func noteDeadLetterQueue(ctx context.Context, p *cli.Program, c *cli.Connection, queue string) error {
	resp, err := c.QueueAPI.GetQueue(ctx, &rowlockv1.GetQueueRequest{Name: queue})
	if errors.Is(err, client.ErrNotFound) {
		return nil
	}
	if other := resp.GetQueue().GetSettings().GetDeadLetterQueue(); other != "" {
		fmt.Fprintf(p.Stderr, "Dead letters from queue %s are moved to queue %s: see 'rowlock dlq list --queue %s'.\n", queue, other, advice.ShellWord(other))
	}
	return err
}

func dlqGroupsCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "groups",
		Short: "Group dead letters by error",
		Long: `Group dead letters by queue, kind and the fingerprint of their last error.

Errors that differ only in numbers, names and locations share a fingerprint. To act on a group, pass --group
FINGERPRINT to 'rowlock dlq retry' or 'rowlock dlq purge'.`,
		Example: "  rowlock dlq groups --queue mail\n  rowlock dlq groups --where 'finished_age < duration(\"1h\")' -o json",
		Args:    cli.Args(0, 0),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	var sel client.Selection
	cmd.Flags().StringVar(&sel.Queue, "queue", "", "filter by queue")
	cmd.Flags().StringVar(&sel.Kind, "kind", "", "filter by task kind")
	cmd.Flags().StringVar(&sel.Where, "where", "", "filter expression; see "+manual.Filters)
	limit := cmd.Flags().Int("limit", 100, "number of largest groups to show, up to 1000; JSON and YAML have all, unless this is given")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *limit < 1 || *limit > cli.PageSize {
			return cli.Usagef("--limit %d: want 1 to %d", *limit, cli.PageSize)
		}
		complete := !out.People() && !cmd.Flags().Changed("limit")
		if complete {
			*limit = cli.PageSize
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			resp, err := c.DeadLetterGroups(ctx, sel, *limit)
			if err != nil {
				return err
			}
			if complete && (!resp.Complete || uint64(len(resp.Groups)) < resp.GroupsTotal) {
				return cli.Exitf(cli.ExitFailed, "cannot list all groups, having found %d in %s: "+
					"select fewer with --queue, --kind or --where, or pass --limit for the largest",
					resp.GroupsTotal, render.Count(resp.TasksTotal, "dead letter"))
			}
			if err := cli.PrintList(out, render.Groups(p.Now()), resp.Groups, "No dead letters."); err != nil {
				return err
			}
			printGroupTotals(p, resp)
			return nil
		})
	}
	return cmd
}

// printGroupTotals reports on stderr if the list of groups is truncated or the scan timed out.
func printGroupTotals(p *cli.Program, a *client.DeadLetterGroups) {
	if n := uint64(len(a.Groups)); n < a.GroupsTotal {
		fmt.Fprintf(p.Stderr, "Showing the largest %d "+
			"of %s; %s in total.\n", n, render.Count(a.GroupsTotal, "group"), render.Count(a.TasksTotal, "dead letter"))
	}
	if !a.Complete {
		fmt.Fprintf(p.Stderr, "The scan timed out after %d dead letters; raise --call-timeout, up to 30s.\n", a.TasksTotal)
	}
}

func dlqGetCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "get ID",
		Short:   "Show a dead letter and its errors",
		Example: "  rowlock dlq get 000000000001A",
		Args:    cli.Args(1, 1),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	connect.PayloadKeys(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		id, err := cli.TaskID(args[0])
		if err != nil {
			return err
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			task, err := getDeadLetter(ctx, c, id, false)
			if err != nil {
				return err
			}
			return printTask(p, out, task)
		})
	}
	return cmd
}

// getDeadLetter returns a task, or an error if it is not a dead letter.
func getDeadLetter(ctx context.Context, c *cli.Connection, id string, omitPayload bool) (*rowlockv1.Task, error) {
	resp, err := c.TaskAPI.GetTask(ctx, &rowlockv1.GetTaskRequest{Id: id, OmitPayload: omitPayload})
	if err != nil {
		return nil, cli.AboutTask(id, err)
	}
	if state := resp.GetTask().GetState(); state != rowlockv1.Task_dead_letter {
		advice := fmt.Sprintf("see 'rowlock task get %s'", id)
		if state == rowlockv1.Task_completed {
			advice += fmt.Sprintf(", or run it again with 'rowlock task retry %s --unfinished-only=false'", id)
		}
		return nil, cli.Exitf(cli.ExitRefused, "task %s is %s, not in the dead letter queue; %s", id, state, advice)
	}
	return resp.GetTask(), nil
}

func dlqRetryCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "retry [ID…]",
		Short: "Retry dead letters with a new set of attempts",
		Long: `Retry dead letters with a new set of attempts.

Specify task IDs, or select tasks with flags. A selection starts a bulk operation, which continues if this
command is interrupted (see 'rowlock operation'). Use --dry-run to preview it.

--canary retries one task, then 1%, then the rest, and stops if too many fail.

A task with an unmet dependency is skipped. With IDs, --keep-dependencies=false runs it anyway.`,
		Example: `  rowlock dlq retry 000000000001A
  rowlock dlq retry --queue mail --yes
  rowlock dlq retry --group 0123456789abcdef --canary
  rowlock dlq retry --where 'error.contains("timeout") && age < duration("24h")' --rate 100`,
		Args: cli.Args(0, -1),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	connect.PayloadKeys(cmd.Flags())
	change := &deadLetterChange{Runner: operation.Runner{
		Program: p, Confirm: p.YesFlag(cmd), Action: client.RetryAction, Verb: "retry", Done: "retried", Noun: "dead letter",
	}}
	change.dead.add(cmd.Flags())
	change.Add(cmd)
	fix := &edit{change: change}
	cmd.Flags().StringVar(&fix.text, "edit", "", "jq expression that transforms each payload, such as '.to |= ascii_downcase'")
	plain := change.runE(connect, out, func(c *cli.Connection) bulk { return retryTasks(c, deadLetterGuard(cmd)) })
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !cmd.Flags().Changed("edit") {
			return plain(cmd, args)
		}
		return fix.runE(cmd, connect, out, args)
	}
	return cmd
}

// deadLetterGuard returns the options of 'dlq retry', which copies no task that has finished since
// it was read as a dead letter.
func deadLetterGuard(cmd *cobra.Command) operation.RetryGuard {
	guard := operation.RetryGuardOf(cmd)
	guard.UnfinishedOnly = new(true)
	return guard
}

func dlqPurgeCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "purge [ID…]",
		Short: "Delete dead letters",
		Long: `Delete dead letters.

Specify task IDs, or select tasks with flags. A selection starts a bulk operation, which continues if this
command is interrupted (see 'rowlock operation'). Use --dry-run to preview it.`,
		Example: `  rowlock dlq purge --queue mail --yes
  rowlock dlq purge --where 'finished_age > duration("720h")' --dry-run
  rowlock dlq purge --all --yes`,
		Args: cli.Args(0, -1),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	change := &deadLetterChange{Runner: operation.Runner{
		Program: p, Confirm: p.YesFlag(cmd), Action: client.DeleteAction, Verb: "delete", Done: "deleted", Noun: "dead letter", Destroys: true,
	}}
	change.dead.add(cmd.Flags())
	change.Add(cmd)
	cmd.RunE = change.runE(connect, out, func(c *cli.Connection) bulk { return deleteTasks(c, rowlockv1.Task_dead_letter) })
	return cmd
}

func dlqExportCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "export",
		Short: "Export dead letters as JSON lines",
		Long: `Export dead letters as JSON lines, including payloads and errors.

The format is the same as for 'rowlock task export'. 'rowlock backup import' restores them as dead letters.`,
		Example: "  rowlock dlq export --queue mail >dead.jsonl\n  rowlock dlq export --group 6f1c2a9be77d0a43 --to dead.jsonl",
		Args:    cli.Args(0, 0),
	}
	connect := p.ClientFlags(cmd.Flags())
	var dead deadLetters
	e := &export{p: p}
	e.add(cmd.Flags())
	flags := cmd.Flags()
	flags.StringVar(&dead.queue, "queue", "", "filter by queue")
	flags.StringVar(&dead.kind, "kind", "", "filter by task kind")
	flags.StringVar(&dead.where, "where", "", "filter expression; see "+manual.Filters)
	flags.StringVar(&dead.group, "group", "", "filter by error fingerprint (see 'rowlock dlq groups')")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := dead.checkGroup(); err != nil {
			return err
		}
		asked := dead.request()
		e.request.Queue = asked.GetQueue()
		e.request.Kind = asked.GetKind()
		e.request.Where = asked.GetWhere()
		e.setStates(asked.GetStates())
		return e.run(cmd, connect)
	}
	return cmd
}
