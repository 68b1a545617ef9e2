package cluster

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/internal/repair"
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
				return repair.Leave(ctx, c.ClusterAPI, r.NodeID)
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
	_, cannotLeave := errors.AsType[repair.RefusedError](err)
	if cannotLeave || errors.Is(err, offline.ErrRefused) || errors.Is(err, identity.ErrOtherNode) {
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
