package cluster

import (
	"cmp"
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Command returns the 'rowlock cluster' command.
func Command(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "cluster",
		Short:   "Manage cluster membership",
		Example: "  rowlock cluster members\n  rowlock cluster remove rowlock-2",
	}
	cmd.AddCommand(statusCommand(p), membersCommand(p), joinCommand(p), removeCommand(p),
		promoteCommand(p), demoteCommand(p), transferCommand(p), recoverCommand(p),
		resumeCommand(p), rewindTimeCommand(p), rebuildCommand(p), newIDCommand(p), setAsideCommand(p))
	return cmd
}

func statusCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "status",
		Short:   "Show one member's view of the leader, membership and log",
		Long:    "Show one member's view of the leader, membership and log. Without a leader, it also shows which members are down.",
		Example: "  rowlock cluster status -o json | jq .leader_id",
		Args:    cli.Args(0, 0),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			resp, err := c.ClusterAPI.GetStatus(ctx, &rowlockv1.GetStatusRequest{Probe: true})
			if err != nil {
				return err
			}
			cluster := render.NewCluster(resp)
			return out.Print(cluster, func(t *render.Table) { cluster.Table(t, p.Now()) })
		})
	}
	return cmd
}

func membersCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "members",
		Short: "List members and their health as seen by the leader",
		Long: `List members and their health as seen by the leader.

Voters count toward quorum for elections and writes. Standbys only replicate. They are promoted automatically
while there are fewer than --max-voters voters, unless they were demoted.`,
		Example: "  rowlock cluster members",
		Args:    cli.Args(0, 0),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			resp, err := c.ClusterAPI.ListMembers(ctx, &rowlockv1.ListMembersRequest{})
			if err != nil {
				return err
			}
			members := render.NewMembers(resp.GetMembers())
			slices.SortStableFunc(members, func(a, b render.MemberState) int { return cmp.Compare(a.ID, b.ID) })
			err = out.Print(members, func(t *render.Table) { render.Members(t, members) })
			if err != nil || !out.People() {
				return err
			}

			var remedies render.Table
			render.DamageRemedies(&remedies, members)
			return remedies.Write(p.Stdout)
		})
	}
	return cmd
}

// resumption is the output of 'rowlock cluster resume'.
type resumption struct {
	Change   string `json:"change"`
	Timeline string `json:"timeline"`
}

func resumeCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "resume",
		Short: "Resume a restored cluster",
		Long: `Resume a restored cluster.

After a restore, a cluster accepts requests and tasks but dispatches nothing. Resuming starts dispatch and
processes overdue timers as after an outage: delayed tasks and retries become due, TTLs expire, and schedules
follow their misfire policies. First pause any queues that should not run yet. The command has no effect if
the cluster is not suspended.`,
		Example: "  rowlock cluster status && rowlock cluster resume",
		Args:    cli.Args(0, 0),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	confirm := p.YesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			status, err := c.ClusterAPI.GetStatus(ctx, &rowlockv1.GetStatusRequest{})
			if err != nil {
				return err
			}
			done := resumption{Change: "not suspended", Timeline: status.GetTimeline().GetId()}
			if err := confirm.Ask(false, "let cluster "+
				"%s dispatch its %s", status.GetClusterId(), render.Count(status.GetLiveTasks(), "live task")); err != nil {
				return err
			}
			resp, err := c.ClusterAPI.ResumeCluster(ctx, &rowlockv1.ResumeClusterRequest{})
			if err != nil {
				return err
			}
			if resp.GetResumed() {
				done.Change = "resumed"
			}
			return out.Print(done, func(t *render.Table) { t.Row("cluster", done.Change) })
		})
	}
	return cmd
}
