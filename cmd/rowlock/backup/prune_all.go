package backup

import (
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/backup"
	"github.com/rowlock/rowlock/internal/render"
)

// pruneAll implements 'backup prune --all', which removes the files of a cluster that the one at
// --addr has replaced.
func pruneAll(p *cli.Program, cmd *cobra.Command, w *backupSelector, connect *cli.ClientFlags, confirm *cli.Confirmation, dryRun bool) (v pruneView, err error) {
	if w.cluster == "" {
		return v, cli.Usagef("--all requires --cluster-id: 'rowlock backup coverage' lists the clusters")
	}
	b, keys, err := w.destination(cmd)
	if err != nil {
		return v, err
	}
	current, err := runningCluster(cmd, connect)
	if err != nil {
		return v, err
	}
	plan, err := backup.PlanRetirement(cmd.Context(), b, w.cluster, current, keys)
	if errors.Is(err, backup.ErrNeeded) {
		return v, cli.Exitf(cli.ExitRefused, "%s", err)
	}
	v = newPruneView(plan, dryRun)
	if err != nil || dryRun {
		return v, err
	}
	last := slices.MaxFunc(plan, func(a, b backup.Decision) int { return a.Modified.Compare(b.Modified) })
	if err := confirm.Ask(true, "remove every backup of cluster %s at %s (%s, last written %s)",
		w.cluster, b, render.Count(len(plan), "archive"), render.Clock(render.When(last.Modified), p.Now())); err != nil {
		return v, err
	}
	if n, err := backup.Retire(cmd.Context(), b, plan); err != nil {
		return v, v.interrupted(n, err)
	}
	return v, nil
}
