package cluster

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/internal/manual"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/raftfsm/offline"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/bucket"
	"github.com/rowlock/rowlock/store/logarchive"
)

// recovery is the output of 'rowlock cluster recover'.
type recovery struct {
	ID           string `json:"id"`
	ClusterID    string `json:"cluster_id"`
	OldClusterID string `json:"old_cluster_id"`
	LastIndex    uint64 `json:"last_index"`
	LiveTasks    uint64 `json:"live_tasks"`
	// NewerArchive is the destination that has a newer state than the member, if any.
	NewerArchive string `json:"newer_archive,omitempty"`
}

func recoverCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Recover from permanent quorum loss using one stopped member",
		Long: `Recover from permanent quorum loss using one stopped member.

Use this only if you cannot restart a majority of the voters. The command prints the member's last log entry
and its term before it asks for confirmation. Choose the survivor with the highest term, and among those the one
with the highest entry. Writes that only the lost members stored are lost, so some completed tasks may run again.
A member whose files are damaged is refused.

With the servers' --archive-to or --backup-to, the command compares the member with those destinations, and
recommends the newest state. It never changes them, so you can also restore a newer archive afterward.

The member becomes a single-member cluster with a new ID, which keeps old members out. To add the others,
delete their data directories and start them with --join. The cluster is suspended: it accepts tasks, but
dispatches none until you run 'rowlock cluster resume'.`,
		Example: "  rowlock cluster recover --data-dir /var/lib/rowlock",
		Args:    cli.Args(0, 0),
	}
	var dataDir, address string
	cmd.Flags().StringVar(&dataDir, "data-dir", "", "data directory of the stopped member")
	cmd.Flags().StringVar(&address, "advertise-raft", "", "new Raft address, host:port (default: unchanged)")
	archiveTo := cmd.Flags().String("archive-to", "", "the servers' log archive destination, to compare with the member")
	backupTo := cmd.Flags().String("backup-to", "", "the servers' backup destination, to compare with the member")
	cli.Settings(cmd.Flags(), "data-dir", "archive-to", "backup-to")
	log := p.LogFlags(cmd)
	out := p.OutputFlag(cmd)
	confirm := p.YesFlag(cmd)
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
		err = offline.Recover(cmd.Context(), dataDir, address, logger, func(r offline.Recovery) error {
			others := slices.DeleteFunc(slices.Clone(r.Members), func(id string) bool { return id == r.NodeID })
			done = recovery{ID: r.NodeID, ClusterID: r.NewClusterID, OldClusterID: r.ClusterID, LastIndex: r.LastIndex, LiveTasks: r.LiveTasks}
			fmt.Fprintf(p.Stderr, "%s has the log up to entry %d of term %d. Entries stored only on other members will be lost: %s.\n",
				r.NodeID, r.LastIndex, r.LastTerm, cmp.Or(strings.Join(others, ", "), "there are no other members"))
			done.NewerArchive = compareArchives(cmd.Context(), p.Stderr, r, *archiveTo, *backupTo)
			if err := cmd.Context().Err(); err != nil {
				return err
			}
			return confirm.Ask(true, "make %s the only member of a new cluster", r.NodeID)
		})
		if err != nil {
			return offlineError(dataDir, err)
		}
		return out.Print(done, func(t *render.Table) {
			t.Pair("recovered", done.ID)
			t.Pair("cluster", done.ClusterID)
			t.Pair("suspended", cli.UntilResumed)
			t.Pair("next", "start the server as usual; remove the other members' data directories before they join")
			if done.NewerArchive != "" {
				t.Pair("then", "restore the newer archive before clients connect: see "+manual.Disaster)
			}
		})
	}
	return cmd
}

// compareArchives prints how far each destination reaches, and recommends the newest state. It
// returns the destination with that state, or "" if none is known to be newer than the member. A
// destination that fails must not prevent a recovery.
func compareArchives(ctx context.Context, w io.Writer, r offline.Recovery, destinations ...string) (newer string) {
	destinations = slices.Compact(slices.DeleteFunc(destinations, func(to string) bool { return to == "" }))
	newest := logarchive.Link{Index: r.LastIndex, Term: r.LastTerm}
	compared := len(destinations) > 0
	for _, to := range destinations {
		end, err := archiveEnd(ctx, to, r)
		if err != nil {
			fmt.Fprintf(w, "Cannot compare with %s: %s.\n", to, cli.OneLine(err.Error()))
			compared = false
			continue
		}
		fmt.Fprintf(w, "%s has the log up to entry %d of term %d.\n", to, end.Index, end.Term)
		if cmp.Or(cmp.Compare(end.Term, newest.Term), cmp.Compare(end.Index, newest.Index)) > 0 { // Raft orders logs in this way.
			newest = end
			newer = to
		}
	}
	switch {
	case newer != "":
		fmt.Fprintf(w, "The archive is newer. Restore it into a new cluster instead: rowlock backup restore --from %s --cluster-id %s --to-index %d\n",
			advice.ShellWord(newer), advice.ShellWord(r.ClusterID), newest.Index)
	case compared:
		fmt.Fprintf(w, "No archive is newer than %s.\n", r.NodeID)
	default:
		fmt.Fprintln(w, "An archive or backup may be newer. To compare, pass the servers' --archive-to and --backup-to.")
	}
	return newer
}

// archiveEnd returns the last point that a destination can restore, on the member's timeline or a
// later one. It reads only manifests.
func archiveEnd(ctx context.Context, address string, r offline.Recovery) (end logarchive.Link, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	b, err := bucket.Open(ctx, address)
	if err != nil {
		return end, err
	}
	lines, err := logarchive.List(ctx, b, r.ClusterID)
	if err != nil {
		return end, err
	}
	for _, l := range slices.Backward(lines) {
		if l.Timeline < logarchive.TimelineName(r.Timeline) {
			break
		}
		if end, err = l.Restorable(ctx, b, archive.Keys{}, func(error) {}); err != nil || end.Index > 0 {
			return end, err
		}
	}
	return end, fmt.Errorf("it has no usable backup of the current timeline of cluster %s", r.ClusterID)
}
