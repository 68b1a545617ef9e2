package task

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// StuckCommand returns the 'rowlock stuck' command.
func StuckCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "stuck",
		Short:   "Find and requeue running tasks that make no progress",
		Example: "  rowlock stuck list --older-than 30m\n  rowlock stuck reset --older-than 30m --yes",
	}
	cmd.AddCommand(stuckListCommand(p), stuckResetCommand(p))
	return cmd
}

// stuckFlags select running tasks that have not reported progress.
type stuckFlags struct {
	queue     string
	worker    string
	olderThan time.Duration
}

func (s *stuckFlags) add(flags *pflag.FlagSet) {
	flags.DurationVar(&s.olderThan, "older-than", 30*time.Minute, "minimum time without progress")
	flags.StringVar(&s.queue, "queue", "", "filter by queue")
	flags.StringVar(&s.worker, "worker", "", "filter by worker")
}

func (s *stuckFlags) request() (*rowlockv1.ListTasksRequest, error) {
	if s.olderThan < 0 {
		return nil, cli.Usagef("--older-than %s: want 0s or more", s.olderThan)
	}
	return &rowlockv1.ListTasksRequest{
		Queue: s.queue, WorkerId: s.worker, States: []rowlockv1.Task_State{rowlockv1.Task_running},
		OlderThanSeconds: s.olderThan.Seconds(), OmitPayload: true,
	}, nil
}

func stuckListCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List stuck tasks and their last progress",
		Example: "  rowlock stuck list --older-than 30m",
		Args:    cli.Args(0, 0),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	page := cli.NewListing(cmd)
	connect.PayloadKeys(cmd.Flags())
	var stuck stuckFlags
	stuck.add(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		request, err := stuck.request()
		if err != nil {
			return err
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			return listTasks(ctx, p, c, out, page, request, render.Stuck(p.Now()))
		})
	}
	return cmd
}

func stuckResetCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "reset [ID…]",
		Short: "Revoke the leases of running tasks and requeue them",
		Long: `Revoke the leases of running tasks and requeue them.

Without IDs, this selects all running tasks with no progress for --older-than. The reset does not count as an
attempt. The worker is told to stop the task, and its outcome is rejected. A started task that allows one
worker death becomes a dead letter instead.`,
		Example: "  rowlock stuck reset --older-than 30m --yes\n  rowlock stuck reset 000000000001A --yes",
		Args:    cli.Args(0, -1),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	confirm := p.YesFlag(cmd)
	var stuck stuckFlags
	stuck.add(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		request, err := stuck.request()
		if err != nil {
			return err
		}
		if len(args) > 0 {
			ids, err := p.TaskIDs(args)
			if err != nil {
				return err
			}
			if err := confirm.Ask(true, "reset %s", render.Count(len(ids), "task")); err != nil {
				return err
			}
			return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error { return resetTasks(c, 0).run(ctx, out, ids) })
		}
		if err := confirm.Ask(true, "reset all running tasks without progress for %s", stuck.olderThan); err != nil {
			return err
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			done, err := sweep(ctx, p, c, request, resetTasks(c, stuck.olderThan), -1)
			if err != nil {
				return err
			}
			return out.Print(done, func(t *render.Table) {
				_, noun, _ := strings.Cut(render.Count(done.Tasks, "task"), " ")
				t.Row(done.Tasks, noun+" reset")
				render.OneDeathRows(t, done.DeadLetterIDs)
			})
		})
	}
	return cmd
}

// resetTasks returns a bulk change that requeues running tasks. If olderThan is positive, a task
// that has reported progress or started a new attempt since it was listed is not reset.
func resetTasks(c *cli.Connection, olderThan time.Duration) bulk {
	return bulk{done: "reset", call: func(ctx context.Context, ids []string, requestID string) ([]*rowlockv1.TaskResult, error) {
		resp, err := c.TaskAPI.ResetTasks(ctx, &rowlockv1.ResetTasksRequest{Ids: ids, RequestId: requestID, OlderThanSeconds: olderThan.Seconds()})
		return resp.GetResults(), err
	}}
}

// swept is the result of a sweep.
type swept struct {
	Tasks         int      `json:"tasks"` // how many were changed
	DeadLetterIDs []string `json:"dead_letter_ids,omitempty"`
}

// sweep applies a change to all listed tasks, page by page, and returns what it changed. Tasks
// are listed in ascending ID order, so each is visited once, even if it matches the request again
// after the change. total is used only for the progress bar.
//
// A rejected task is not an error. It means that another request changed the task, which therefore
// no longer matches.
func sweep(ctx context.Context, p *cli.Program, c *cli.Connection, request *rowlockv1.ListTasksRequest, change bulk, total int64) (done swept, err error) {
	bar := p.Progress(total, change.done, "tasks")
	defer bar.Stop()
	request.Limit = cli.PageSize
	for {
		page, err := c.TaskAPI.ListTasks(ctx, request)
		if err != nil {
			return done, withProgress(change.done, done.Tasks, err)
		}
		ids := make([]string, len(page.GetTasks()))
		for i, t := range page.GetTasks() {
			ids[i] = t.GetId()
		}
		if len(ids) > 0 {
			results, err := change.call(ctx, ids, cli.NewRequestID())
			if err != nil {
				return done, withProgress(change.done, done.Tasks, err)
			}
			for _, result := range results {
				if result.GetError().GetCode() == 0 {
					done.Tasks++
				}
				if result.GetDeadLetter() {
					done.DeadLetterIDs = append(done.DeadLetterIDs, result.GetId())
				}
			}
			bar.Add(len(ids))
		}
		if page.GetNextCursor() == "" {
			return done, nil
		}
		request.Cursor = page.GetNextCursor()
	}
}

// withProgress adds to err the number of tasks that were changed before the failure.
func withProgress(word string, done int, err error) error {
	if done == 0 {
		return err
	}
	return fmt.Errorf("stopped when %s had been %s: %w", render.Count(done, "task"), word, err)
}
