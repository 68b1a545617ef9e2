package backup

import (
	"context"
	"fmt"
	"time"

	"filippo.io/age"
	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/backup"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/bucket"
	"github.com/rowlock/rowlock/store/scratch"
)

func drillCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "drill",
		Short: "Test backup and restore end to end",
		Long: `Test backup and restore end to end.

The drill backs up the running cluster, restores the backup to a temporary directory, and compares the state
hash with a majority of members. It reports the duration of each step and removes its files; use --to to keep
the backup. The exit code is 1 on a mismatch, so you can run it from cron.`,
		Example: "  rowlock backup drill\n  rowlock backup drill --to s3://backups/rowlock --recipients-file backup.agepub --identity backup.agekey",
		Args:    cli.Args(0, 0),
	}
	to := cmd.Flags().String("to", "", "directory or bucket in which to keep the backup (default: a temporary directory)")
	temp := cmd.Flags().String("temp-dir", "", "directory for temporary files (default: system temporary directory)")
	refuseDash(cmd.Flags(), "to", "temp-dir")
	var seal sealFlags
	var read readFlags
	seal.add(cmd.Flags(), "")
	read.add(cmd.Flags(), "")
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		d := drill{p: p, temp: *temp, to: *to}
		var err error
		if d.seal, err = seal.options(); err != nil {
			return err
		}
		if d.keys, err = read.keys(); err != nil {
			return err
		}
		if len(d.seal.Recipients) > 0 && len(d.keys.Identities) == 0 {
			return cli.Usagef("the drill must decrypt the backup: also pass the --identity of a recipient")
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			view, err := d.run(ctx, cmd, c)
			if err != nil {
				return err
			}
			return out.Print(view, view.table)
		})
	}
	return cmd
}

// drill saves a backup and test-restores it.
type drill struct {
	p        *cli.Program
	to, temp string
	seal     archive.Options
	keys     archive.Keys
}

type drillView struct {
	Index         uint64  `json:"index"`
	StateHash     string  `json:"state_hash"`
	AgreedIndex   uint64  `json:"agreed_index"`
	LiveTasks     uint64  `json:"live_tasks"`
	Queues        uint64  `json:"queues"`
	StateBytes    int64   `json:"state_bytes"`
	BackupBytes   int64   `json:"backup_bytes"`
	SaveSeconds   float64 `json:"save_seconds"`
	VerifySeconds float64 `json:"verify_seconds"`
	KeptAs        string  `json:"kept_as,omitempty"`
}

func (v drillView) table(t *render.Table) {
	t.Pair("result", "the restored state matches the members' state")
	t.Pair("index", fmt.Sprintf("%d, agreed at %d", v.Index, v.AgreedIndex))
	t.Pair("state", fmt.Sprintf("%s, %s, %s, hash %s", render.Size(uint64(v.StateBytes)),
		render.Count(v.LiveTasks, "live task"), render.Count(v.Queues, "queue"), v.StateHash))
	t.Pair("backup", fmt.Sprintf("%s in %.1f s", render.Size(uint64(v.BackupBytes)), v.SaveSeconds))
	t.Pair("restore", fmt.Sprintf("in %.1f s", v.VerifySeconds))
	if v.KeptAs != "" {
		t.Pair("kept as", v.KeptAs)
	}
}

func (d *drill) run(ctx context.Context, cmd *cobra.Command, c *cli.Connection) (v drillView, err error) {
	to := d.to
	if to == "" {
		temp, err := scratch.New(d.temp, "drill")
		if err != nil {
			return v, fmt.Errorf("create the drill directory: %w", err)
		}
		defer temp.Remove() //nolint:errcheck // A later run removes any leftovers.
		to = temp.Path()
		if d.seal.Signer == nil { // ROWLOCK_VERIFY_KEY may be set for the real destination.
			d.keys.Trusted = nil
		}
	}
	dest, name, err := backup.Target(ctx, bucket.Open, to)
	if err != nil {
		return v, err
	}
	var temporary *archive.Keys
	if len(d.keys.Identities) == 0 {
		temporary = &d.keys
	}
	start := time.Now()
	saved, err := save(ctx, d.p, c, dest, backup.SaveOptions{Name: name, Archive: d.seal}, temporary)
	if err != nil {
		return v, err
	}
	v.SaveSeconds = time.Since(start).Seconds()
	if saved.Reason != "" {
		return v, cli.Exitf(cli.ExitFailed, "the members do not agree on the state: %s", saved.Reason)
	}
	if err := d.verify(ctx, cmd, dest, saved, &v); err != nil {
		return v, err
	}
	m := saved.Manifest
	v.Index = m.Index
	v.StateHash = m.Hash
	v.AgreedIndex = m.Agreed.Index
	v.LiveTasks = m.LiveTasks
	v.Queues = m.Queues
	v.StateBytes = m.Body.PlainSize
	v.BackupBytes = saved.Size
	if d.to != "" {
		v.KeptAs = saved.Name
		err = backup.Mark(ctx, dest, saved.Name, m, d.p.Now())
	}
	return v, err
}

// verify test-restores the saved backup and checks that it has the state hash that the member
// reported.
func (d *drill) verify(ctx context.Context, cmd *cobra.Command, dest bucket.Bucket, saved backup.Saved, v *drillView) error {
	o, err := backup.OpenAt(ctx, dest, saved.Name, d.keys)
	if err != nil {
		return err
	}
	defer func() { _ = o.Close() }() // The backup was only read.
	if o.Manifest().Hash != saved.Manifest.Hash || o.Manifest().Index != saved.Manifest.Index {
		return cli.Exitf(cli.ExitFailed, "the backup at the destination differs from the one that was saved")
	}
	verified, err := verify(d.p, cmd, o, d.temp)
	v.VerifySeconds = verified.TookSeconds
	return err
}

// addTemporaryKey adds a recipient whose identity exists only in keys, so that a drill can read its
// backup without the destination's identity.
func addTemporaryKey(o *archive.Options, keys *archive.Keys) error {
	if _, hybrid := o.Recipients[0].(*age.HybridRecipient); hybrid { // age does not mix post-quantum and classic recipients.
		id, err := age.GenerateHybridIdentity()
		if err == nil {
			o.Recipients = append(o.Recipients, id.Recipient())
			keys.Identities = []age.Identity{id}
		}
		return err
	}
	id, err := age.GenerateX25519Identity()
	if err == nil {
		o.Recipients = append(o.Recipients, id.Recipient())
		keys.Identities = []age.Identity{id}
	}
	return err
}
