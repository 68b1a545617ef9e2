package cluster

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// memberChange is the output of a command that changes the membership or the leader.
type memberChange struct {
	ID     string `json:"id,omitempty"`
	Change string `json:"change"`
}

// printChange prints a memberChange.
func printChange(out *cli.Output, id, change string) error {
	return out.Print(memberChange{ID: id, Change: change}, func(t *render.Table) { t.Row(id, change) })
}

func removeCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "remove NODE",
		Short: "Remove a member from the cluster",
		Long: `Remove a member from the cluster.

Run this before you decommission a server. It fails unless a majority of the remaining voters are reachable, or if
writes would then wait for a voter that lags. A leader transfers leadership first. The removed server keeps running
outside the cluster and rejoins if it is restarted.`,
		Example: "  rowlock cluster remove rowlock-4 && kubectl scale statefulset rowlock --replicas 4",
		Args:    cli.Args(1, 1),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	confirm := p.YesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			if err := confirm.Ask(false, "remove %s from the cluster", args[0]); err != nil {
				return err
			}
			if _, err := c.ClusterAPI.RemoveMember(ctx, &rowlockv1.RemoveMemberRequest{Id: args[0]}); err != nil {
				return err
			}
			return printChange(out, args[0], "removed")
		})
	}
	return cmd
}

// roleCommand completes a command that promotes or demotes a member.
func roleCommand(p *cli.Program, cmd *cobra.Command, done string, change func(ctx context.Context, c *cli.Connection, id string) error) *cobra.Command {
	cmd.Args = cli.Args(1, 1)
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			if err := change(ctx, c, args[0]); err != nil {
				return err
			}
			return printChange(out, args[0], done)
		})
	}
	return cmd
}

func promoteCommand(p *cli.Program) *cobra.Command {
	return roleCommand(p, &cobra.Command{
		Use:     "promote NODE",
		Short:   "Promote a standby to voter, regardless of --max-voters",
		Example: "  rowlock cluster promote rowlock-5",
	}, "promoted", func(ctx context.Context, c *cli.Connection, id string) error {
		_, err := c.ClusterAPI.PromoteMember(ctx, &rowlockv1.PromoteMemberRequest{Id: id})
		return err
	})
}

func demoteCommand(p *cli.Program) *cobra.Command {
	return roleCommand(p, &cobra.Command{
		Use:   "demote NODE",
		Short: "Demote a voter to standby",
		Long: `Demote a voter to standby. It is not promoted again automatically.

The command fails unless a majority of the remaining voters are reachable, or if writes would then wait for a voter
that lags. A leader transfers leadership first.`,
		Example: "  rowlock cluster demote rowlock-0",
	}, "demoted", func(ctx context.Context, c *cli.Connection, id string) error {
		_, err := c.ClusterAPI.DemoteMember(ctx, &rowlockv1.DemoteMemberRequest{Id: id})
		return err
	})
}

func transferCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "transfer-leader [NODE]",
		Short:   "Transfer leadership to NODE or the most up-to-date voter",
		Example: "  rowlock cluster transfer-leader rowlock-1",
		Args:    cli.Args(0, 1),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			req := &rowlockv1.TransferLeadershipRequest{}
			if len(args) > 0 {
				req.Id = args[0]
			}
			if _, err := c.ClusterAPI.TransferLeadership(ctx, req); err != nil {
				return err
			}
			resp, err := c.ClusterAPI.ListMembers(ctx, &rowlockv1.ListMembersRequest{}) // waits for the new leader
			if err != nil {
				return err
			}
			for _, m := range resp.GetMembers() {
				if m.GetMember().GetLeader() {
					return printChange(out, m.GetMember().GetId(), "leads")
				}
			}
			return printChange(out, "", "leadership was transferred")
		})
	}
	return cmd
}

func joinCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "join ADDR",
		Short: "Add back a removed server that is still running",
		Long: `Add back a removed server that is still running.

ADDR is the server's API address. To add a new server, start it with --join instead.`,
		Example: "  rowlock cluster join rowlock-2.rowlock-members:7300",
		Args:    cli.Args(1, 1),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := cli.CheckAPIAddr(args[0]); err != nil {
			return cli.Usagef("ADDR %q: %s", args[0], err)
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			status, err := statusOf(ctx, connect, args[0])
			if err != nil {
				return fmt.Errorf("the server at %s: %w", args[0], err)
			}
			self := status.GetSelf()
			_, err = c.ClusterAPI.JoinCluster(ctx, &rowlockv1.JoinClusterRequest{
				Member: self, ClusterId: status.GetClusterId(), FeatureLevel: status.GetSupportedLevel(),
			})
			if err != nil {
				return err
			}
			return printChange(out, self.GetId(), "joined")
		})
	}
	return cmd
}

// statusOf returns the status of the server at addr.
func statusOf(ctx context.Context, flags *cli.ClientFlags, addr string) (_ *rowlockv1.GetStatusResponse, err error) {
	c, err := flags.Only(ctx, addr)
	if err != nil {
		return nil, err
	}
	status, err := rowlockv1.NewClusterServiceClient(c.Conn()).GetStatus(ctx, &rowlockv1.GetStatusRequest{})
	if closing := c.Close(); err == nil {
		err = closing
	}
	return status, err
}
