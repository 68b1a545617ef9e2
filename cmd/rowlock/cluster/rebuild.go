package cluster

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/raftfsm/offline"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/store"
)

// rebuilt is the output of 'rowlock cluster rebuild'.
type rebuilt struct {
	ID        string `json:"id"`
	ClusterID string `json:"cluster_id"`
	Aside     string `json:"aside"`
}

func rebuildCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rebuild",
		Short: "Rebuild a damaged member from the rest of the cluster",
		Long: `Rebuild a damaged member from the rest of the cluster.

Stop the member first, and set --addr to other members. The command removes the member from the cluster,
unless that would lose quorum, and moves its files to a subdirectory of the data directory. If it is
interrupted, run it again.

Then start the server with --join. It rejoins under the same name and copies the state. Delete the old files
once 'rowlock cluster members' reports it as healthy.`,
		Example: "  rowlock cluster rebuild --data-dir /var/lib/rowlock --addr rowlock-0.rowlock-members",
		Args:    cli.Args(0, 0),
	}
	var dataDir, nodeID string
	cmd.Flags().StringVar(&dataDir, "data-dir", "", "data directory of the stopped member")
	cmd.Flags().StringVar(&nodeID, "node-id", "", "node ID, if it is missing from the data directory")
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	confirm := p.YesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if dataDir == "" {
			return cli.Usagef("--data-dir is required: the data directory of the damaged member")
		}
		if err := canRebuild(dataDir); err != nil {
			return err
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			status, err := c.ClusterAPI.GetStatus(ctx, &rowlockv1.GetStatusRequest{})
			if err != nil {
				return err
			}
			r, err := offline.Rebuild(dataDir, nodeID, status.GetClusterId(), func(r offline.Rebuilding) error {
				if err := confirm.Ask(true, "remove %s from the cluster and move its data aside", r.NodeID); err != nil {
					return err
				}
				return removeFromCluster(ctx, c, r.NodeID)
			})
			if err != nil {
				return offlineError(dataDir, err)
			}
			return out.Print(rebuilt{ID: r.NodeID, ClusterID: r.ClusterID, Aside: r.Aside}, func(t *render.Table) {
				t.Pair("rebuild", r.NodeID)
				t.Pair("old files", r.Aside)
				t.Pair("next", "start the server with --join; it copies the state from the other members")
			})
		})
	}
	return cmd
}

// offlineError converts the error of an operation on a stopped member.
func offlineError(dataDir string, err error) error {
	if errors.Is(err, offline.ErrRefused) || errors.Is(err, identity.ErrOtherNode) {
		return cli.Exitf(cli.ExitRefused, "%s", err)
	}
	return cli.DataDirError(dataDir, err)
}

// canRebuild returns an error if the data directory has no state to move aside. An interrupted
// rebuild can always be resumed, even if it has already moved the state file.
func canRebuild(dataDir string) error {
	begun, err := store.SettingAside(dataDir)
	if err != nil || begun {
		return err
	}
	refused := cli.HasState(dataDir)
	if refused == nil {
		return nil
	}
	aside, _ := filepath.Glob(filepath.Join(dataDir, "aside-*"))
	if id, ok, err := store.LoadIdentity(dataDir); err == nil && ok && len(aside) > 0 {
		return cli.Exitf(cli.ExitRefused, "member %s of %s is already rebuilt: start it with --join", id.NodeID, dataDir)
	}
	return refused
}

// stopTimeout is how long a stopped member may still be reported as reachable. The leader polls the
// members twice a second.
const stopTimeout = 3 * time.Second

// removeFromCluster removes a stopped member from the cluster, unless it has already been removed.
// It fails if no other voter is reachable, because the member could not then be rebuilt.
func removeFromCluster(ctx context.Context, c *cli.Connection, id string) error {
	members, err := waitUntilStopped(ctx, c, id)
	if err != nil {
		return err
	}
	others := 0
	isMember := false
	for _, m := range members {
		if m.GetMember().GetId() == id {
			isMember = true
			continue
		}
		if m.GetMember().GetRole() == "voter" && m.GetReachable() {
			others++
		}
	}
	if others == 0 {
		return cli.Exitf(cli.ExitRefused, "no other voter is reachable to provide the state for %s: restore a backup", id)
	}
	if !isMember {
		return nil
	}
	_, err = c.ClusterAPI.RemoveMember(ctx, &rowlockv1.RemoveMemberRequest{Id: id})
	if errors.Is(err, client.ErrNotFound) {
		return nil
	}
	return err
}

// waitUntilStopped waits until the given member is unreachable or no longer a member, and returns
// all members. It fails if the member is still reachable after stopTimeout.
func waitUntilStopped(ctx context.Context, c *cli.Connection, id string) ([]*rowlockv1.MemberState, error) {
	for start := time.Now(); ; {
		resp, err := c.ClusterAPI.ListMembers(ctx, &rowlockv1.ListMembersRequest{})
		if err != nil {
			return nil, err
		}
		reachable := slices.ContainsFunc(resp.GetMembers(), func(m *rowlockv1.MemberState) bool {
			return m.GetMember().GetId() == id && m.GetReachable()
		})
		switch {
		case !reachable:
			return resp.GetMembers(), nil
		case time.Since(start) > stopTimeout:
			return nil, cli.Exitf(cli.ExitRefused, "member %s is running: stop it first, or check that this is its data directory", id)
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(stopTimeout / 10):
		}
	}
}
