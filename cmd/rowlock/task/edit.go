package task

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func editCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "edit ID…",
		Short: "Change tasks without running them now",
		Long: `Change the payload, queue, priority or timeout of tasks without running them now.

Each task keeps its ID, state, run time, dependencies, workflow, batch, keys and schedule. The previous payload is
not kept. Running and finished tasks are refused.

To change a task and run it now, use 'rowlock task retry'. To change its run time, use 'rowlock task reschedule'.`,
		Example: `  rowlock task edit 000000000001A --payload '{"to":"ann@example.com"}'`,
		Args:    cli.Args(1, -1),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	connect.PayloadKeys(cmd.Flags())
	queue := cmd.Flags().String("queue", "", "move the tasks to this queue")
	var fix correction
	fix.add(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		with, err := fix.value(p, cmd.Flags(), *queue)
		if err != nil {
			return err
		}
		if with == nil {
			return cli.Usagef("nothing to change: pass --payload, --queue, --priority or --timeout")
		}
		ids, err := p.TaskIDs(args)
		if err != nil {
			return err
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error { return editInPlace(c, with).run(ctx, out, ids) })
	}
	return cmd
}

func editInPlace(c *cli.Connection, with *rowlockv1.Correction) bulk {
	return bulk{done: "edited", call: func(ctx context.Context, ids []string, requestID string) ([]*rowlockv1.TaskResult, error) {
		resp, err := c.TaskAPI.EditTasks(ctx, &rowlockv1.EditTasksRequest{Corrections: corrections(ids, with), RequestId: requestID})
		return resp.GetResults(), err
	}}
}
