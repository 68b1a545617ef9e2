package cluster

import (
	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/raftfsm/offline"
)

// renamed is the output of 'rowlock cluster new-id'.
type renamed struct {
	ID           string `json:"id"`
	ClusterID    string `json:"cluster_id"`
	OldClusterID string `json:"old_cluster_id"`
}

func newIDCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "new-id",
		Short: "Assign a new cluster ID to a copied data directory",
		Long: `Assign a new cluster ID to a copied data directory. The server must be stopped.

A copy, such as a disk snapshot, has the original's cluster ID and would write to its backups. A new ID keeps
the members and backups of the two clusters separate, even at the same destination.

If you copied a whole cluster, run the command on one member and pass the resulting ID to the others with
--id. Members with different IDs reject each other. To turn one member into a separate cluster, use 'rowlock
cluster recover', which also assigns a new ID. If the command is interrupted, run it again with the intended
--id.`,
		Example: "  rowlock cluster new-id --data-dir /srv/staging/rowlock-0\n" +
			"  rowlock cluster new-id --data-dir /srv/staging/rowlock-1 --id 6c1f0a…",
		Args: cli.Args(0, 0),
	}
	var dataDir, id string
	cmd.Flags().StringVar(&dataDir, "data-dir", "", "data directory of the stopped member")
	cmd.Flags().StringVar(&id, "id", "", "cluster ID assigned to another member of the copy (default: a new ID)")
	cli.Settings(cmd.Flags(), "data-dir")
	log := p.LogFlags(cmd)
	out := p.OutputFlag(cmd)
	confirm := p.YesFlag(cmd)
	cmd.RunE = func(*cobra.Command, []string) error {
		if dataDir == "" {
			return cli.Usagef("--data-dir is required: the copied data directory")
		}
		if err := cli.HasState(dataDir); err != nil {
			return err
		}
		logger, err := log.Logger()
		if err != nil {
			return err
		}
		r, err := offline.ChangeClusterID(dataDir, id, logger, func(r offline.Renaming) error {
			return confirm.Ask(true, "detach %s from cluster %s", r.NodeID, r.OldClusterID)
		})
		if err != nil {
			return offlineError(dataDir, err)
		}
		done := renamed{ID: r.NodeID, ClusterID: r.ClusterID, OldClusterID: r.OldClusterID}
		return out.Print(done, func(t *render.Table) {
			t.Pair("member", done.ID)
			t.Pair("cluster", done.ClusterID)
			t.Pair("was of", done.OldClusterID)
			t.Pair("next", "assign the same ID to the other members of the copy: --id "+advice.ShellWord(done.ClusterID))
		})
	}
	return cmd
}
