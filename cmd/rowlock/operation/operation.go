package operation

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
)

// Command returns the 'rowlock operation' command.
func Command(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "operation",
		Short: "Inspect and cancel bulk operations",
		Long: `Inspect and cancel bulk operations.

'rowlock dlq retry|purge' and 'rowlock task cancel|retry|delete' start an operation when given --where,
--queue or --all. It runs on the servers and continues if the command is interrupted or the leader changes.
The last 1,000 finished operations are kept for up to 7 days.`,
		Example: "  rowlock operation list\n  rowlock operation abort 000000000001A",
	}
	cmd.AddCommand(listCommand(p), getCommand(p), abortCommand(p))
	return cmd
}

func listCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List bulk operations, newest first",
		Example: "  rowlock operation list\n  rowlock operation list --limit 5 -o json",
		Args:    cli.Args(0, 0),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	page := cli.NewLeaderListing(cmd)
	return connect.Command(cmd, func(ctx context.Context, c *cli.Connection, _ []string) error {
		fetch := func(limit uint32, cursor string) ([]*client.OperationInfo, cli.PageAnswer, error) {
			ops, next, err := c.Operations().Page(ctx, cursor, int(limit))
			return ops, cli.NextCursor(next), err
		}
		return cli.List(p, page, out, render.Operations(p.Now()), "No operations.", fetch)
	})
}

func getCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "get ID",
		Short:   "Show the progress of an operation",
		Example: "  rowlock operation get 000000000001A\n  rowlock operation get 000000000001A --wait",
		Args:    cli.Args(1, 1),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	wait := cmd.Flags().Bool("wait", false, "wait for the operation to finish")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		id, err := operationID(args[0])
		if err != nil {
			return err
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			get := c.Operations().Get
			if *wait {
				get = func(ctx context.Context, id string) (*client.OperationInfo, error) { return follow(ctx, p, c, id, 0) }
			}
			op, err := get(ctx, id)
			if err != nil {
				return err
			}
			return printOperation(p, out, op)
		})
	}
	return cmd
}

func printOperation(p *cli.Program, out *cli.Output, op *client.OperationInfo) error {
	return out.Print(op, func(t *render.Table) { render.Operation(t, op, p.Now()) })
}

// operationID validates an operation ID, which has the same format as a task ID.
func operationID(arg string) (string, error) {
	id, err := cli.TaskID(arg)
	if err != nil {
		return "", cli.Usagef("%q is not an operation ID: want 13 characters of Crockford base32, "+
			"as printed by 'rowlock operation list'", arg)
	}
	return id, nil
}

func abortCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "abort ID",
		Short:   "Cancel an operation without undoing its changes",
		Example: "  rowlock operation abort 000000000001A",
		Args:    cli.Args(1, 1),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		id, err := operationID(args[0])
		if err != nil {
			return err
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			op, err := c.Operations().Abort(ctx, id)
			if err != nil {
				return err
			}
			return printOperation(p, out, op)
		})
	}
	return cmd
}
