package backup

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/backup"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/bucket"
)

func saveCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "save",
		Short: "Back up a running cluster",
		Long: `Back up a running cluster.

The member at --addr sends a consistent snapshot of its state. The archive is compressed, checksummed and
written atomically. Meanwhile, the members compare state hashes. If a majority of voters do not match, the
backup is saved but marked as not agreed, and the exit code is 1 unless you pass --allow-unagreed.

A busy member throttles the transfer according to its write load, down to its --backup-rate (default 4MiB per
second). An idle member sends at full speed.

Servers record their public keys at their destination, which then refuses a backup with less protection. If
they only encrypt, a command without keys encrypts to the same recipients, and names them.

--to is a directory, a .rowlock file (replaced if it exists), or
s3://bucket/prefix?endpoint=host:port&region=…&insecure=true, where only the bucket is required. S3
credentials come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, ~/.aws/credentials, or the instance role.`,
		Example: `  rowlock backup save --to /var/backups/rowlock
  rowlock backup save --to s3://backups/rowlock --recipients-file backup.agepub --sign-key backup-sign.key
  rowlock backup save --to before-upgrade --addr rowlock-1:7300 --rate 8MiB`,
		Args: cli.Args(0, 0),
	}
	to := cmd.Flags().String("to", "", "directory, file or bucket for the backup")
	allow := cmd.Flags().Bool("allow-unagreed", false, "exit with code 0 even if no majority confirms the state hash")
	refuseDash(cmd.Flags(), "to")
	var rate cli.ByteSize
	cmd.Flags().Var(&rate, "rate", "maximum bytes of state per second (default: the member's rate)")
	var seal sealFlags
	seal.add(cmd.Flags(), "")
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *to == "" {
			return cli.Usagef("--to is required: the backup destination")
		}
		if err := checkRate("rate", rate); err != nil {
			return err
		}
		options, err := seal.options()
		if err != nil {
			return err
		}
		dest, name, err := backup.Target(cmd.Context(), bucket.Open, *to)
		if err != nil {
			return err
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			saved, err := save(ctx, p, c, dest, backup.SaveOptions{Name: name, Archive: options, BytesPerSecond: int64(rate)}, nil)
			if err != nil {
				return err
			}
			view := savedView{
				Backup:      render.NewBackup(saved.Name, saved.Size, saved.Manifest, saved.Signer),
				Destination: dest.String(), Reason: saved.Reason,
			}
			if err := out.Print(view, func(t *render.Table) { view.table(t, p.Now()) }); err != nil {
				return err
			}
			if saved.Reason != "" && !*allow {
				return cli.Exitf(cli.ExitFailed, "the backup was saved, but the members do not agree on its state: %s. "+
					"Check 'rowlock cluster members' and save again, or accept it with --allow-unagreed", saved.Reason)
			}
			return nil
		})
	}
	return cmd
}

// savedView is the output of 'rowlock backup save'.
type savedView struct {
	render.Backup
	Destination string `json:"destination"`
	Reason      string `json:"not_agreed_because,omitempty"`
}

func (v savedView) table(t *render.Table, now time.Time) {
	t.Pair("saved at", v.Destination)
	v.Backup.Table(t, now)
}

// save takes a backup from the connected member and shows its progress. If keys is not nil, save
// ensures that it can decrypt the backup.
func save(ctx context.Context, p *cli.Program, c *cli.Connection, to bucket.Bucket, o backup.SaveOptions, keys *archive.Keys) (backup.Saved, error) {
	show := p.Phases("B")
	defer show.Stop()
	o.Now = p.Now
	o.Progress = func(done, total int64) { show.Show("backing up", done, total) }
	o.Retrying = func(err error) {
		show.Stop()
		fmt.Fprintf(p.Stderr, "rowlock: restarting the backup: %s\n", cli.OneLine(err.Error()))
	}
	o.Protect = func(name archive.Name, options *archive.Options) error {
		err := protect(ctx, p, to, name.ClusterID, options)
		if err == nil && o.Name == "" { // A single file is replaced, as its flag documents.
			err = refusal(backup.CheckReplacement(ctx, to, name, *options))
		}
		if err == nil && keys != nil && len(options.Recipients) > 0 {
			err = addTemporaryKey(options, keys)
		}
		return err
	}
	return backup.Save(ctx, source(p, c), to, o)
}
