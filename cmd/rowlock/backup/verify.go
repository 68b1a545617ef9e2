package backup

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/backup"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/store/archive"
)

func verifyCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "verify [BACKUP]",
		Short: "Verify a backup or the archived log with a test restore",
		Long: `Verify a backup or the archived log with a test restore.

The command restores the backup under --temp-dir, which needs space for the whole state, and removes it
afterward. It checks digests, checksums, invariants, the state hash and, with --verify-key, the signature.
The result is recorded at the destination unless you pass --no-mark. A backup that is not marked as
agreed requires --allow-unagreed.

See 'rowlock backup inspect --help' for the forms of BACKUP. For a destination, the newest backup of every
cluster is verified, unless --cluster-id selects one. For a log archive, every entry is read and must continue
the preceding archive.

--log verifies point-in-time recovery. It restores BACKUP, or the timeline's oldest full backup, and replays
all later entries, checking the hashes in the log and in later backups. After a failure, it reports the cause
and resumes from the next full backup. Finally, it prints the latest restorable point. This needs as much
memory and disk space as a member and takes longer than restoring the latest state.

The exit code is 1 if a backup is unusable, log entries are missing, or a cluster that had a verified backup
at the destination has no full backup left.`,
		Example: "  rowlock backup verify --from /var/backups/rowlock\n" +
			"  rowlock backup verify --from s3://backups/rowlock latest --identity backup.agekey --verify-key backup-sign.pub\n" +
			"  rowlock backup verify --from s3://backups/rowlock --log -o json",
		Args: cli.Args(0, 1),
	}
	var w backupSelector
	w.add(cmd)
	var temp string
	cmd.Flags().StringVar(&temp, "temp-dir", "", "directory for the test restore (default: system temporary directory)")
	refuseDash(cmd.Flags(), "temp-dir")
	noMark := cmd.Flags().Bool("no-mark", false, "do not record the verification at the destination")
	allow := cmd.Flags().Bool("allow-unagreed", false, "accept a backup whose state hash no majority confirmed")
	var log verifyLogFlags
	log.add(cmd.Flags())
	out := p.OutputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if log.log {
			return verifyTimeline(p, cmd, &w, &log, temp, !*noMark, args, out)
		}
		if log.timeline != "" {
			return cli.Usagef("--timeline requires --log")
		}
		keys, err := w.read.keys()
		if err != nil {
			return err
		}
		o, err := w.findQuietly(cmd, args, keys)
		if err != nil {
			return err
		}
		defer func() { _ = o.Close() }() // The backup was only read.
		if o.Manifest().Kind == archive.Log {
			return verifyLogArchive(p, cmd, &w, o, out)
		}

		// Every cluster is verified, and marked, even if another has failed.
		job := verification{p: p, cmd: cmd, temp: temp, mark: !*noMark, allowUnagreed: *allow}
		view, err := job.run(o)
		for _, id := range o.Clusters {
			if id == o.Manifest().ClusterID {
				continue
			}
			other, otherErr := job.runNewest(w, id, args, keys)
			view.Others = append(view.Others, other)
			err = errors.Join(err, otherErr)
		}
		for _, id := range o.LogOnly {
			fmt.Fprintf(p.Stderr, "rowlock: cluster %s has only a log archive here, so no backup of it was verified\n", id)
		}
		for _, id := range o.Lost {
			err = errors.Join(err, fmt.Errorf("cluster %[1]s has lost all its full backups at %[2]s: save one, or, "+
				"if they were removed on purpose, delete %[1]s/verified too", id, o.Bucket))
		}
		if err != nil {
			return err
		}
		return out.Print(view, func(t *render.Table) { view.table(t, p.Now()) })
	}
	return cmd
}

// verification has the settings with which a command verifies full backups.
type verification struct {
	p                   *cli.Program
	cmd                 *cobra.Command
	temp                string
	mark, allowUnagreed bool
}

// runNewest verifies the newest backup of one cluster.
func (v verification) runNewest(w backupSelector, cluster string, args []string, keys archive.Keys) (verifiedView, error) {
	w.cluster = cluster
	var view verifiedView
	o, err := w.findQuietly(v.cmd, args, keys)
	if err == nil {
		view, err = v.run(o)
		_ = o.Close() // The backup was only read.
	}
	if err != nil {
		return view, fmt.Errorf("cluster %s (--cluster-id selects one cluster): %w", cluster, err)
	}
	return view, nil
}

// run verifies a full backup, and records the result at its destination.
func (v verification) run(o *backup.Opened) (verifiedView, error) {
	if o.Manifest().Agreed == nil && !v.allowUnagreed {
		return verifiedView{}, cli.Exitf(cli.ExitFailed, "%s: the members did not agree on its state when it was taken: "+
			"pass --allow-unagreed to verify it anyway", o.Name)
	}

	view, err := verify(v.p, v.cmd, o, v.temp)
	switch ctx := v.cmd.Context(); {
	case !v.mark:
	case err != nil:
		if err := backup.Unmark(ctx, o.Bucket, o.Name, o.Manifest(), err); err != nil {
			fmt.Fprintf(v.p.Stderr, "rowlock: the backup may still be listed as verified: %s\n", cli.OneLine(err.Error()))
		}
	default:
		if err := backup.Mark(ctx, o.Bucket, o.Name, o.Manifest(), v.p.Now()); err != nil {
			fmt.Fprintf(v.p.Stderr, "rowlock: the backup is valid, but the verification cannot be recorded (skip this "+
				"with --no-mark): %s\n", cli.OneLine(err.Error()))
		}
	}
	return view, err
}

// verifiedView is the output of 'rowlock backup verify' for a full backup.
type verifiedView struct {
	render.Backup
	Sound       bool    `json:"sound"`
	TookSeconds float64 `json:"took_seconds"`
	// Others are the newest backups of the other clusters at the destination.
	Others []verifiedView `json:"other_clusters,omitempty"`
}

func (v verifiedView) table(t *render.Table, now time.Time) {
	t.Pair("sound", fmt.Sprintf("yes: a test restore has the state hash %s (%s)", v.StateHash, render.Span(time.Duration(v.TookSeconds*float64(time.Second)))))
	v.Backup.Table(t, now)
	for i := range v.Others {
		t.Pair("also sound", v.Others[i].Name)
	}
}

// verify test-restores a backup in a temporary directory.
func verify(p *cli.Program, cmd *cobra.Command, o *backup.Opened, temp string) (verifiedView, error) {
	show := p.Phases("B")
	defer show.Stop()
	start := time.Now()
	err := backup.Verify(cmd.Context(), o.Reader, backup.VerifyOptions{
		Dir: temp, Now: p.Now, Progress: func(done, total int64) { show.Show("verifying", done, total) },
	})
	if err != nil {
		return verifiedView{}, fmt.Errorf("%s: %w", o.Name, err)
	}
	return verifiedView{Backup: viewOpened(o), Sound: true, TookSeconds: time.Since(start).Seconds()}, nil
}
