package backup

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/backup"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func pruneCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "prune",
		Short: "Delete old backups and log archives",
		Long: `Delete old backups and log archives.

A backup is kept if any --keep flag selects it. The flags keep the last full backup in each UTC hour, day,
week or month, counting only periods that have a backup. Backups are ordered by log position, not by
timestamp. Pruning also keeps:

  - the newest valid full backup and the newest verified backup
  - log archives after the oldest retained full backup, and the backups they start from
  - all files of a cluster that has no valid backup
  - backups that cannot be opened, lack the signature of --verify-key or are not encrypted to --identity,
    and the log from each to the next backup that can be verified
  - without --identity, the newest unencrypted backup
  - archives that a damaged backup would replace; the command reads the replacing backups to find out

Any point in the last 7 days remains restorable. --archive-keep changes this window and deletes older log
archives, even if older full backups are kept.

At a shared destination, only one cluster is pruned: --cluster-id, or else the cluster at --addr.

--all deletes every backup and log archive of --cluster-id, such as the cluster that a restore replaced. The
cluster at --addr must be another one, and have a valid backup at the same destination.`,
		Example: "  rowlock backup prune --from /var/backups/rowlock --keep-daily 7 --keep-weekly 8 --dry-run\n" +
			"  rowlock backup prune --from s3://backups/rowlock --keep-daily 7 --keep-weekly 8 --yes",
		Args: cli.Args(0, 0),
	}
	var w backupSelector
	w.addDestination(cmd.Flags())
	dryRun := cmd.Flags().Bool("dry-run", false, "list the files that would be deleted")
	all := cmd.Flags().Bool("all", false, "delete all files of --cluster-id, a cluster that no longer runs")
	var policy backup.Policy
	addPolicy(cmd.Flags(), "keep-", &policy)
	var moments recoveryWindowFlag
	moments.add(cmd.Flags())
	connect := p.ClientFlags(cmd.Flags())
	confirm := p.YesFlag(cmd)
	out := p.OutputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *all {
			if policy != (backup.Policy{}) || moments.given() {
				return cli.Usagef("--all keeps nothing: omit the --keep flags and --%s", archiveKeep)
			}
			view, err := pruneAll(p, cmd, &w, connect, confirm, *dryRun)
			if err != nil {
				return err
			}
			return out.Print(view, view.table)
		}
		b, keys, err := w.destination(cmd)
		if err != nil {
			return err
		}
		if err := checkPolicy("keep-", policy); err != nil {
			return err
		}
		moments.set(&policy)
		policy.Unencrypted = len(keys.Identities) == 0
		found, err := backup.List(cmd.Context(), b, w.cluster, keys)
		if err != nil {
			return err
		}
		found, ambiguous := selectCluster(p, cmd, connect, found)
		plan, err := backup.PlanAt(cmd.Context(), b, found, keys, policy, nil)
		if err != nil {
			return err
		}
		view := newPruneView(plan, *dryRun)
		if ambiguous != nil && *dryRun {
			fmt.Fprintf(p.Stderr, "rowlock: warning: %s\n", ambiguous)
		}
		if view.Removed > 0 && !*dryRun {
			if ambiguous != nil {
				return ambiguous
			}
			if err := confirm.Ask(true, "remove %d of %s at %s", view.Removed, render.Count(len(plan), "archive"), b); err != nil {
				return err
			}
			if n, err := backup.Remove(cmd.Context(), b, plan); err != nil {
				return view.interrupted(n, err)
			}
		}
		return out.Print(view, view.table)
	}
	return cmd
}

// selectCluster reduces the archives of several clusters to those of the cluster at --addr. If it
// cannot, it returns them all with an error.
func selectCluster(p *cli.Program, cmd *cobra.Command, connect *cli.ClientFlags, found []backup.Entry) ([]backup.Entry, error) {
	var clusters []string
	for i := range found {
		if e := &found[i]; e.Kind != backup.Unknown && !slices.Contains(clusters, e.ClusterID) {
			clusters = append(clusters, e.ClusterID)
		}
	}
	if len(clusters) < 2 {
		return found, nil
	}
	id, err := runningCluster(cmd, connect)
	if err != nil || !slices.Contains(clusters, id) {
		return found, cli.Usagef("the destination has backups of %d clusters (%s), and none of them responds at --addr: select one with --cluster-id",
			len(clusters), strings.Join(clusters, ", "))
	}
	fmt.Fprintf(p.Stderr, "Pruning only cluster %s, which runs at --addr. Select another with --cluster-id.\n", id)
	return slices.DeleteFunc(found, func(e backup.Entry) bool { return e.ClusterID != id }), nil
}

// runningCluster returns the ID of the cluster at --addr.
func runningCluster(cmd *cobra.Command, connect *cli.ClientFlags) (id string, err error) {
	err = connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
		status, err := c.ClusterAPI.GetStatus(ctx, &rowlockv1.GetStatusRequest{})
		id = status.GetClusterId()
		return err
	})
	return id, err
}

// addPolicy registers the flags of the retention policy.
func addPolicy(flags *pflag.FlagSet, prefix string, p *backup.Policy) {
	flags.IntVar(&p.Last, prefix+"last", p.Last, "number of most recent backups to keep")
	flags.IntVar(&p.Hourly, prefix+"hourly", p.Hourly, "number of hourly backups to keep")
	flags.IntVar(&p.Daily, prefix+"daily", p.Daily, "number of daily backups to keep")
	flags.IntVar(&p.Weekly, prefix+"weekly", p.Weekly, "number of weekly backups to keep")
	flags.IntVar(&p.Monthly, prefix+"monthly", p.Monthly, "number of monthly backups to keep")
}

// archiveKeep is the name of the flag that sets the point-in-time recovery window.
const archiveKeep = "archive-keep"

// recoveryWindowFlag is the value of --archive-keep. If the flag is not set, the log is also kept
// back to the oldest retained full backup.
type recoveryWindowFlag struct {
	length cli.Days
	flag   *pflag.Flag
}

func (m *recoveryWindowFlag) add(flags *pflag.FlagSet) {
	m.length = cli.Days(7 * 24 * time.Hour)
	flags.Var(&m.length, archiveKeep,
		"point-in-time recovery window, such as 2w; if unset, the log is also kept back to the oldest retained full backup")
	m.flag = flags.Lookup(archiveKeep)
}

// given reports whether the flag is registered and was set.
func (m *recoveryWindowFlag) given() bool { return m.flag != nil && m.flag.Changed }

func (m *recoveryWindowFlag) set(p *backup.Policy) {
	p.Moments = time.Duration(m.length)
	p.Bounded = m.given()
}

func checkPolicy(prefix string, p backup.Policy) error {
	for name, n := range map[string]int{"last": p.Last, "hourly": p.Hourly, "daily": p.Daily, "weekly": p.Weekly, "monthly": p.Monthly} {
		if n < 0 {
			return cli.Usagef("--%s%s %d: want 0 or more", prefix, name, n)
		}
	}
	if p.IsZero() {
		return cli.Usagef("specify a retention policy, such as --%sdaily 7 --%sweekly 8", prefix, prefix)
	}
	return nil
}

// pruneView is the output of 'rowlock backup prune'.
type pruneView struct {
	DryRun   bool          `json:"dry_run"`
	Removed  int           `json:"removed"`
	Kept     int           `json:"kept"`
	Freed    int64         `json:"freed_bytes"`
	Archives []prunedEntry `json:"archives"`
}

type prunedEntry struct {
	Name    string `json:"name"`
	Removed bool   `json:"removed"`
	Why     string `json:"why"`
}

func newPruneView(plan []backup.Decision, dryRun bool) pruneView {
	v := pruneView{DryRun: dryRun, Archives: []prunedEntry{}}
	for i := range plan {
		d := &plan[i]
		if d.Remove {
			v.Removed++
			v.Freed += d.Size
		} else {
			v.Kept++
		}
		v.Archives = append(v.Archives, prunedEntry{d.Name, d.Remove, d.Why})
	}
	return v
}

// interrupted describes a removal that failed after n archives.
func (v pruneView) interrupted(n int, err error) error {
	return fmt.Errorf("%d of %s were removed; run the command again to continue: %w", n, render.Count(v.Removed, "archive"), err)
}

func (v pruneView) table(t *render.Table) {
	t.Head("backup", "outcome", "why")
	verb := "removed"
	if v.DryRun {
		verb = "to remove"
	}
	for _, a := range v.Archives {
		what := "kept"
		if a.Removed {
			what = verb
		}
		t.Row(path.Base(a.Name), what, a.Why)
	}
	t.Row(fmt.Sprintf("%d %s, %d kept, %s freed", v.Removed, verb, v.Kept, render.Size(uint64(v.Freed))), "", "")
}
