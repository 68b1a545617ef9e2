package schedule

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Command returns the 'rowlock schedule' command.
func Command(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "schedule",
		Short:   "Manage cron and interval schedules",
		Example: "  rowlock schedule put nightly reports --cron '30 2 * * *' --zone Europe/Berlin\n  rowlock schedule history nightly",
	}
	cmd.AddCommand(
		putCommand(p), setCommand(p), getCommand(p), listCommand(p), pauseCommand(p), resumeCommand(p),
		triggerCommand(p), backfillCommand(p), historyCommand(p), deleteCommand(p), exportCommand(p), applyCommand(p),
		importCommand(p), acknowledgeCommand(p),
	)
	return cmd
}

func printSchedule(p *cli.Program, out *cli.Output, s *rowlockv1.Schedule) error {
	schedule := render.NewSchedule(s)
	return out.Print(schedule, func(table *render.Table) { schedule.Table(table, p.Now()) })
}

func getCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "get NAME",
		Short:   "Show a schedule and its next ticks",
		Example: "  rowlock schedule get nightly\n  rowlock schedule get nightly -o json | jq .next_times",
		Args:    cli.Args(1, 1),
	}
	connect, out := p.ClientFlags(cmd.Flags()), p.OutputFlag(cmd)
	connect.PayloadKeys(cmd.Flags())
	stale := cli.StaleFlag(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			resp, err := c.ScheduleAPI.GetSchedule(ctx, &rowlockv1.GetScheduleRequest{Name: args[0], Stale: *stale})
			if err != nil {
				return err
			}
			p.Lag(resp.GetLag())
			return printSchedule(p, out, resp.GetSchedule())
		})
	}
	return cmd
}

func listCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List schedules with their next ticks and health",
		Example: "  rowlock schedule list\n  rowlock schedule list --unhealthy\n  rowlock schedule list --prefix billing- --all -o json",
		Args:    cli.Args(0, 0),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	page := cli.NewListing(cmd)
	connect.PayloadKeys(cmd.Flags())
	prefix := cmd.Flags().String("prefix", "", "filter by name prefix")
	unhealthy := cmd.Flags().Bool("unhealthy", false, "list only schedules that are failing, overdue, blocked, stopped or without a worker")
	paused := cmd.Flags().Bool("paused", false, "list only paused schedules, with who paused them and why")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		none := "No schedules: create one with 'rowlock schedule put'."
		if *unhealthy {
			none = "No unhealthy schedules."
		}
		rows := render.Schedules(p.Now())
		if *paused {
			none, rows = "No paused schedules.", render.PausedSchedules(p.Now())
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			return cli.List(p, page, out, rows, none, func(limit uint32, cursor string) ([]render.Schedule, cli.PageAnswer, error) {
				resp, err := c.ScheduleAPI.ListSchedules(ctx, &rowlockv1.ListSchedulesRequest{
					Limit: limit, Cursor: cursor, Stale: page.Stale, Prefix: *prefix, Unhealthy: *unhealthy, Paused: *paused,
				})
				list := render.NewSchedules(resp.GetSchedules())
				list = slices.DeleteFunc(list, func(s render.Schedule) bool { return *paused && !s.Paused }) // older servers ignore the filter
				return list, resp, err
			})
		})
	}
	return cmd
}

func historyCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "history NAME",
		Short:   "List a schedule's ticks and their outcomes, newest first",
		Example: "  rowlock schedule history nightly\n  rowlock schedule history nightly --all -o json",
		Args:    cli.Args(1, 1),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	page := cli.NewListing(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			return cli.List(p, page, out, render.Ticks, "No ticks yet.", func(limit uint32, cursor string) ([]render.Tick, cli.PageAnswer, error) {
				resp, err := c.ScheduleAPI.ListScheduleHistory(ctx, &rowlockv1.ListScheduleHistoryRequest{
					Name: args[0], Limit: limit, Cursor: cursor, Stale: page.Stale,
				})
				if err != nil {
					return nil, resp, err
				}
				ticks := render.NewTicks(resp.GetTicks())
				return ticks, resp, forEachConcurrently(ctx, len(ticks), func(ctx context.Context, i int) error { return fillTickResult(ctx, c, &ticks[i], page.Stale) })
			})
		})
	}
	return cmd
}

// fillTickResult adds the state of the task, workflow or batch that a tick created. It adds nothing
// if that object is no longer retained or the caller may not read it.
func fillTickResult(ctx context.Context, c *cli.Connection, t *render.Tick, stale bool) (err error) {
	switch {
	case t.Outcome != render.Fired: // Any ID belongs to the run that blocked this tick.
	case t.TaskID != "":
		var resp *rowlockv1.GetTaskResponse
		resp, err = c.TaskAPI.GetTask(ctx, &rowlockv1.GetTaskRequest{Id: t.TaskID, OmitPayload: true, Stale: stale})
		t.TaskEnded(resp.GetTask())
	case t.WorkflowID != "":
		var resp *rowlockv1.GetWorkflowResponse
		resp, err = c.WorkflowAPI.GetWorkflow(ctx, &rowlockv1.GetWorkflowRequest{Id: t.WorkflowID, Stale: stale})
		t.WorkflowEnded(resp.GetWorkflow())
	case t.BatchID != "":
		var resp *rowlockv1.GetBatchResponse
		resp, err = c.BatchAPI.GetBatch(ctx, &rowlockv1.GetBatchRequest{Id: t.BatchID, Stale: stale})
		t.BatchEnded(resp.GetBatch())
	}
	if code := status.Code(err); code == codes.NotFound || code == codes.PermissionDenied {
		return nil
	}
	return err
}

// triggered is the output of 'rowlock schedule trigger'.
type triggered struct {
	TaskID string `json:"task_id,omitempty"`
	Queued bool   `json:"queued"`
	// WorkflowID or BatchID is set instead of TaskID if the schedule submits a workflow or a batch.
	WorkflowID string `json:"workflow_id,omitempty"`
	BatchID    string `json:"batch_id,omitempty"`
}

func triggerCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "trigger NAME",
		Short: "Run a schedule now, even if paused, subject to its overlap policy",
		Long: `Run a schedule now, even if paused, subject to its overlap policy.

The new run has the current time as its nominal time, and does not retry a failed run. The command names
the recent runs that still have dead letters. Retry one only if no other run does its work, as a backfill or a
trigger with the same {{nominal_date}} may.`,
		Example: "  rowlock schedule trigger nightly",
		Args:    cli.Args(1, 1),
	}
	connect, out := p.ClientFlags(cmd.Flags()), p.OutputFlag(cmd)
	var id string
	cli.RequestIDVar(cmd.Flags(), &id)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if id == "" {
			id = cli.NewRequestID()
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			resp, err := c.ScheduleAPI.TriggerSchedule(ctx, &rowlockv1.TriggerScheduleRequest{Name: args[0], RequestId: id})
			if err != nil {
				return err
			}
			created := cmp.Or(resp.GetTaskId(), resp.GetWorkflowId(), resp.GetBatchId())
			for _, tick := range replacedBy(ctx, c, args[0], created) {
				fmt.Fprintln(p.Stderr, describeReplacedRun(args[0], tick))
			}
			for _, run := range resp.GetFailedRuns() {
				fmt.Fprintln(p.Stderr, describeFailedRun(run))
			}
			if !out.People() {
				return out.Print(triggered{
					TaskID: resp.GetTaskId(), Queued: resp.GetQueued(), WorkflowID: resp.GetWorkflowId(), BatchID: resp.GetBatchId(),
				}, nil)
			}
			if resp.GetQueued() {
				fmt.Fprintln(p.Stderr, "Queued: the task is enqueued when the previous run finishes.")
				return nil
			}
			_, err = fmt.Fprintln(p.Stdout, created)
			return err
		})
	}
	return cmd
}

// describeFailedRun names a run that has a dead letter, and the command that retries it. Only the
// user knows whether its work was redone.
func describeFailedRun(run *rowlockv1.FailedRun) string {
	dead := run.GetTaskId()
	switch {
	case run.GetWorkflowId() != "":
		dead = fmt.Sprintf("--where 'workflow_id == %q'", run.GetWorkflowId())
	case run.GetBatchId() != "":
		dead = fmt.Sprintf("--where 'batch_id == %q'", run.GetBatchId())
	}
	return fmt.Sprintf("The run of %s failed, and a trigger does not retry it. If no other run does its work, retry it: rowlock dlq retry %s",
		run.GetNominalAt().AsTime().Format(time.RFC3339), dead)
}

func deleteCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "delete NAME",
		Short:   "Delete a schedule and its history, but not its tasks",
		Example: "  rowlock schedule delete nightly --yes",
		Args:    cli.Args(1, 1),
	}
	connect, confirm := p.ClientFlags(cmd.Flags()), p.YesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			if _, err := c.ScheduleAPI.GetSchedule(ctx, &rowlockv1.GetScheduleRequest{Name: args[0]}); err != nil {
				return err
			}
			if err := confirm.Ask(true, "delete schedule %s and its history", args[0]); err != nil {
				return err
			}
			if _, err := c.ScheduleAPI.DeleteSchedule(ctx, &rowlockv1.DeleteScheduleRequest{Name: args[0], RequestId: cli.NewRequestID()}); err != nil {
				return err
			}
			fmt.Fprintf(p.Stderr, "Schedule %s was deleted; its tasks continue.\n", args[0])
			return nil
		})
	}
	return cmd
}
