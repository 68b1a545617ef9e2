package backup

import (
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/backup"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/bucket"
)

// backupSelector selects the backup that a command reads. The command's argument is either the
// address of an archive or, with --from, a name or index at that destination. With --from and no
// argument, the latest backup is selected.
type backupSelector struct {
	from    string
	cluster string
	read    readFlags
}

func (w *backupSelector) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&w.from, "from", "", "directory or bucket containing the backups; BACKUP is then a name, an index or 'latest'")
	refuseDash(cmd.Flags(), "from")
	clusterFlag(cmd.Flags(), &w.cluster)
	w.read.add(cmd.Flags(), "")
}

// addDestination registers the flags of a command that reads a whole destination.
func (w *backupSelector) addDestination(flags *pflag.FlagSet) {
	flags.StringVar(&w.from, "from", "", "directory or bucket containing the backups")
	refuseDash(flags, "from")
	flags.StringVar(&w.cluster, "cluster-id", "", "filter by cluster ID")
	w.read.add(flags, "")
}

// destination opens the destination that --from names, which must exist, and reads the keys.
func (w *backupSelector) destination(cmd *cobra.Command) (bucket.Bucket, archive.Keys, error) {
	if w.from == "" {
		return nil, archive.Keys{}, cli.Usagef("--from is required: the backup destination")
	}
	keys, err := w.read.keys()
	if err != nil {
		return nil, keys, err
	}
	b, err := bucket.Open(cmd.Context(), w.from)
	if err == nil {
		err = b.Present(cmd.Context())
	}
	return b, keys, err
}

// open opens the backup that the flags and args select.
func (w *backupSelector) open(cmd *cobra.Command, args []string) (*backup.Opened, error) {
	keys, err := w.read.keys()
	if err != nil {
		return nil, err
	}
	return w.find(cmd, args, keys)
}

func (w *backupSelector) find(cmd *cobra.Command, args []string, keys archive.Keys) (*backup.Opened, error) {
	o, err := w.findQuietly(cmd, args, keys)
	if err == nil && len(o.Clusters) > 1 {
		fmt.Fprintf(cmd.ErrOrStderr(), "rowlock: %s has backups of %d clusters; the newest belongs to %s: "+
			"select a cluster with --cluster-id\n",
			o.Bucket, len(o.Clusters), o.Manifest().ClusterID)
	}
	return o, err
}

// findQuietly is like find, but does not warn that the destination has other clusters.
func (w *backupSelector) findQuietly(cmd *cobra.Command, args []string, keys archive.Keys) (*backup.Opened, error) {
	from := w.from
	name := backup.Latest
	switch {
	case from != "" && len(args) > 0:
		name = args[0]
	case from == "" && len(args) == 0:
		return nil, cli.Usagef("specify a backup: a file or URL, or --from DEST and a name")
	case from == "":
		from = args[0]
	}
	o, err := backup.Find(cmd.Context(), bucket.Open, from, name, w.cluster, keys)
	if err == nil {
		warnOfSkipped(cmd.ErrOrStderr(), o.Skipped)
	}
	return o, err
}

// clusterFlag registers --cluster-id, which selects one cluster at a destination that has backups
// of several.
func clusterFlag(flags *pflag.FlagSet, id *string) {
	flags.StringVar(id, "cluster-id", "", "cluster to select if the destination has backups of several")
}

func inspectCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "inspect [BACKUP]",
		Short: "Show the manifest of a backup",
		Long: `Show the manifest of a backup.

The manifest's digest and signature are checked. The state is not read, so no decryption key is required. Use
'rowlock backup verify' to check the state.

BACKUP is one of:

  - a file or URL that ends in .rowlock
  - a directory or bucket, which selects its newest full backup
  - with --from, a name, a log index or 'latest'`,
		Example: "  rowlock backup inspect before-upgrade\n  rowlock backup inspect --from s3://backups/rowlock 1048576",
		Args:    cli.Args(0, 1),
	}
	var w backupSelector
	w.add(cmd)
	out := p.OutputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		o, err := w.open(cmd, args)
		if err != nil {
			return err
		}
		defer func() { _ = o.Close() }() // The backup was only read.
		view := viewOpened(o)
		return out.Print(view, func(t *render.Table) { view.Table(t, p.Now()) })
	}
	return cmd
}

func viewOpened(o *backup.Opened) render.Backup {
	return render.NewBackup(o.Name, o.Size, o.Manifest(), archive.KeyText(o.Signer()))
}
