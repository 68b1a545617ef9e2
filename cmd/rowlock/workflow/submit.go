package workflow

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/internal/taskfile"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// workflowPoll is the polling interval of 'workflow submit --wait'.
const workflowPoll = 250 * time.Millisecond

func submitCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "submit FILE",
		Short: "Atomically enqueue tasks with dependencies",
		Long: `Atomically enqueue tasks with dependencies, and print their IDs. The file (- for stdin) contains a JSON
object:

  {"name": "order", "queue": "shop", "tasks": [
    {"ref": "charge", "kind": "charge", "payload": {"order": 7}},
    {"ref": "ship",   "kind": "ship",   "dependencies": ["charge"]},
    {"ref": "refund", "kind": "refund", "dependencies": ["charge", {"ref": "ship", "when": "failure"}],
     "on_parent_failure": "cancel"}
  ]}

Each task has a unique ref and the fields of 'rowlock enqueue --from-file'. A dependency is either a ref or an
object. The object has ref (or task_id, for an existing task) and when: success (default), failure or any.
on_parent_failure applies if a required parent is cancelled or deleted: dead_letter (default) or cancel.
While that parent is a dead letter, the task is one too, so that a retry runs both.

Up to 1,000 tasks and 1 MiB of payloads.`,
		Example: "  rowlock workflow submit order.json\n  rowlock workflow submit order.json --wait",
		Args:    cli.Args(1, 1),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	connect.PayloadKeys(cmd.Flags())
	var call cli.CallFlags
	cli.RequestIDVar(cmd.Flags(), &call.RequestID)
	cmd.Flags().BoolVar(&call.Wait, "wait", false, "wait for all tasks to finish; exit with code 1 unless the workflow completed")
	cli.WaitTimeoutVar(cmd.Flags(), &call.WaitTimeout, "the tasks continue")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := call.Check(); err != nil {
			return err
		}
		text, err := taskfile.ReadWhole(args[0], p.Stdin)
		if err != nil {
			return cli.Usagef("%s: %s; nothing was enqueued", args[0], err)
		}
		req, err := taskfile.ParseGraph(text)
		if err != nil {
			name := args[0]
			if name == "-" {
				name = "stdin"
			}
			return cli.Usagef("%s: %s; nothing was enqueued", name, err)
		}
		req.RequestId = call.RequestID
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error { return submit(ctx, p, c, out, &call, req) })
	}
	return cmd
}

func submit(ctx context.Context, p *cli.Program, c *cli.Connection, out *cli.Output, call *cli.CallFlags, req *rowlockv1.EnqueueGraphRequest) error {
	resp, err := c.WorkflowAPI.EnqueueGraph(ctx, req)
	if err != nil {
		return call.Unsure(err)
	}
	submitted := render.Submitted{WorkflowID: resp.GetWorkflowId(), TaskIDs: resp.GetTaskIds()}
	if call.Wait {
		return awaitWorkflow(ctx, p, c, out, submitted.WorkflowID, call.WaitTimeout)
	}
	if err := out.Print(submitted, submitted.Table); err != nil {
		return err
	}
	fmt.Fprintf(p.Stderr, "Workflow %s has %s; follow them with 'rowlock workflow get %s'.\n",
		submitted.WorkflowID, render.Count(len(submitted.TaskIDs), "task"), submitted.WorkflowID)
	return nil
}

// awaitWorkflow waits for all tasks of a workflow to finish, and prints it. A timeout of 0 means no
// limit. It returns an error unless the workflow completed.
func awaitWorkflow(ctx context.Context, p *cli.Program, c *cli.Connection, out *cli.Output, id string, timeout time.Duration) error {
	waiting, cancel := cli.WithTimeout(ctx, timeout)
	defer cancel()
	if err := pollWorkflow(waiting, c, id); err != nil {
		code, text := cli.Explain(ctx, err)
		if ctx.Err() == nil && waiting.Err() != nil {
			code = cli.ExitFailed
			text = fmt.Sprintf("not finished within %s (--wait-timeout)", timeout)
		}
		return cli.Exitf(code, "%s; workflow %s was enqueued: check it with 'rowlock workflow get %s'", text, id, id)
	}
	w, err := printWorkflow(ctx, p, c, out, id, false)
	if err != nil || w.GetState() == rowlockv1.Workflow_completed {
		return err
	}
	return cli.Exitf(cli.ExitFailed, "workflow %s has %s", id, ended(w.GetState()))
}

func ended(s rowlockv1.Workflow_State) string {
	if s == rowlockv1.Workflow_cancelled {
		return "been cancelled"
	}
	return "failed: some of its tasks are in the dead letter queue"
}

func pollWorkflow(ctx context.Context, c *cli.Connection, id string) error {
	tick := time.NewTicker(workflowPoll)
	defer tick.Stop()
	for {
		resp, err := c.WorkflowAPI.GetWorkflow(ctx, &rowlockv1.GetWorkflowRequest{Id: id})
		if err != nil || resp.GetWorkflow().GetState() != rowlockv1.Workflow_running {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
