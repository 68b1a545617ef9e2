package workflow

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Command returns the 'rowlock workflow' command.
func Command(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "workflow",
		Short:   "Manage workflows of dependent tasks",
		Example: "  rowlock workflow submit order.json\n  rowlock workflow get 000000000001A",
	}
	cmd.AddCommand(submitCommand(p), getCommand(p), listCommand(p), cancelCommand(p))
	return cmd
}

// printWorkflow fetches and prints a workflow and its task graph.
func printWorkflow(ctx context.Context, p *cli.Program, c *cli.Connection, out *cli.Output, id string, stale bool) (*rowlockv1.Workflow, error) {
	resp, err := c.WorkflowAPI.GetWorkflow(ctx, &rowlockv1.GetWorkflowRequest{Id: id, WithTasks: true, Stale: stale})
	if err != nil {
		return nil, err
	}
	p.Lag(resp.GetLag())
	w := render.NewWorkflow(resp.GetWorkflow())
	tree := render.NewTree(resp.GetTasks())
	if !out.People() {
		return resp.GetWorkflow(), out.Print(render.WorkflowTree{Workflow: w, Tree: tree}, nil)
	}
	if err := out.Print(w, func(t *render.Table) { w.Table(t, p.Now()) }); err != nil {
		return nil, err
	}
	if len(tree.Nodes) == 0 {
		return resp.GetWorkflow(), nil
	}
	if _, err := fmt.Fprintln(p.Stdout); err != nil {
		return nil, err
	}
	return resp.GetWorkflow(), tree.Write(p.Stdout, "")
}

func getCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "get ID",
		Short: "Show a workflow's task graph and states",
		Long: `Show a workflow's task graph and states.

A workflow has the ID of its first task. With -o json, nodes lists the tasks and edges lists the dependencies.`,
		Example: "  rowlock workflow get 000000000001A\n  rowlock workflow get 000000000001A -o json | jq .state",
		Args:    cli.Args(1, 1),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	stale := cli.StaleFlag(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		id, err := cli.WorkflowID(args[0])
		if err != nil {
			return err
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			_, err := printWorkflow(ctx, p, c, out, id, *stale)
			return err
		})
	}
	return cmd
}

func listCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List workflows with their task counts, newest first",
		Example: "  rowlock workflow list\n  rowlock workflow list -o json",
		Args:    cli.Args(0, 0),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	page := cli.NewListing(cmd)
	return connect.Command(cmd, func(ctx context.Context, c *cli.Connection, _ []string) error {
		return cli.List(p, page, out, render.Workflows(p.Now()), "No workflows: create one with 'rowlock "+
			"workflow submit FILE'.", func(limit uint32, cursor string) ([]render.Workflow, cli.PageAnswer, error) {
			resp, err := c.WorkflowAPI.ListWorkflows(ctx, &rowlockv1.ListWorkflowsRequest{Limit: limit, Cursor: cursor, Stale: page.Stale})
			return render.NewWorkflows(resp.GetWorkflows()), resp, err
		})
	})
}

func cancelCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "cancel ID",
		Short:   "Cancel a workflow's unfinished tasks and dead letters",
		Example: "  rowlock workflow cancel 000000000001A",
		Args:    cli.Args(1, 1),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		id, err := cli.WorkflowID(args[0])
		if err != nil {
			return err
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			resp, err := c.WorkflowAPI.CancelWorkflow(ctx, &rowlockv1.CancelWorkflowRequest{Id: id, RequestId: cli.NewRequestID()})
			if err != nil {
				return err
			}
			return p.PrintCount(out, "cancelled", int(resp.GetTasks()))
		})
	}
	return cmd
}
