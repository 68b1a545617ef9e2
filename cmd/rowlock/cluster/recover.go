package cluster

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/raftfsm/offline"
)

// recovery is the output of 'rowlock cluster recover'.
type recovery struct {
	ID           string `json:"id"`
	ClusterID    string `json:"cluster_id"`
	OldClusterID string `json:"old_cluster_id"`
	LastIndex    uint64 `json:"last_index"`
	LiveTasks    uint64 `json:"live_tasks"`
}

func recoverCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Recover from permanent quorum loss using one stopped member",
		Long: `Recover from permanent quorum loss using one stopped member.

Use this only if you cannot restart a majority of the voters. Choose the survivor with the highest last_index,
which the command prints before asking for confirmation. Writes that only the lost members stored are lost, so
some completed tasks may run again.

The member becomes a single-member cluster with a new ID, which keeps old members out. To add the others,
delete their data directories and start them with --join.`,
		Example: "  rowlock cluster recover --data-dir /var/lib/rowlock",
		Args:    cli.Args(0, 0),
	}
	var dataDir, address string
	cmd.Flags().StringVar(&dataDir, "data-dir", "", "data directory of the stopped member")
	cmd.Flags().StringVar(&address, "advertise-raft", "", "new Raft address, host:port (default: unchanged)")
	cli.Settings(cmd.Flags(), "data-dir")
	log, out, confirm := p.LogFlags(cmd), p.OutputFlag(cmd), p.YesFlag(cmd)
	cmd.RunE = func(*cobra.Command, []string) error {
		if dataDir == "" {
			return cli.Usagef("--data-dir is required: the member to recover")
		}
		if address != "" {
			if err := cli.CheckListen(address); err != nil {
				return cli.Usagef("--advertise-raft %q: %s", address, err)
			}
		}
		if begun, err := cli.HasBegun(dataDir); err != nil || !begun {
			return cli.Exitf(cli.ExitRefused, "no state in data directory %s", dataDir)
		}
		logger, err := log.Logger()
		if err != nil {
			return err
		}
		var done recovery
		err = offline.Recover(dataDir, address, logger, func(r offline.Recovery) error {
			var others []string
			for _, id := range r.Members {
				if id != r.NodeID {
					others = append(others, id)
				}
			}
			done = recovery{ID: r.NodeID, ClusterID: r.NewClusterID, OldClusterID: r.ClusterID, LastIndex: r.LastIndex, LiveTasks: r.LiveTasks}
			fmt.Fprintf(p.Stderr, "%s has the log up to entry %d of term %d. Entries stored only on other members will be lost: %s.\n",
				r.NodeID, r.LastIndex, r.LastTerm, describeOthers(others))
			return confirm.Ask(true, "make %s the only member of a new cluster", r.NodeID)
		})
		if err != nil {
			if errors.Is(err, offline.ErrRefused) {
				return cli.Exitf(cli.ExitRefused, "%s", err)
			}
			return cli.DataDirError(dataDir, err)
		}
		return out.Print(done, func(t *render.Table) {
			t.Pair("recovered", done.ID)
			t.Pair("cluster", done.ClusterID)
			t.Pair("next", "start the server as usual; remove the other members' data directories before they join")
		})
	}
	return cmd
}

func describeOthers(names []string) string {
	if len(names) == 0 {
		return "there are no other members"
	}
	return strings.Join(names, ", ")
}
