package apply

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/clusterfile"
	"github.com/rowlock/rowlock/internal/reconcile"
	"github.com/rowlock/rowlock/internal/render"
)

// ExportCommand returns the 'rowlock export' command.
func ExportCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "export [OWNER]",
		Short: "Print queues, schedules, alerts and quotas for 'rowlock apply'",
		Long: `Print the queues, schedules, alerts and quotas of an owner as a file for 'rowlock apply'. Without OWNER, print
those that have none: to adopt them, fill in the owner and apply the file.

The output is JSON, or YAML with -o yaml. It has the cluster's current values, including changes that were made by
hand. Payloads are exported as they are stored. The URLs of alerts are secrets, and are omitted.

To export tasks, use 'rowlock task export'.`,
		Example: `  rowlock export -o yaml > rowlock.yaml
  rowlock export shop`,
		Args: cli.Args(0, 1),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)

	return connect.Command(cmd, func(ctx context.Context, c *cli.Connection, args []string) error {
		var file clusterfile.File
		if len(args) > 0 {
			file.Owner = args[0]
		}
		if err := export(ctx, p, reconcile.New(c.Client), &file); err != nil {
			return err
		}
		if file.Owner != "" && len(file.Entries) == 0 {
			return cli.Exitf(cli.ExitNotFound, "nothing has the owner %q", file.Owner)
		}

		format := render.JSON
		if !out.People() {
			format = out.Format()
		}
		return clusterfile.Write(cli.Exact(p.Stdout), format, file)
	})
}

// export adds the objects of a file's owner to the file.
func export(ctx context.Context, p *cli.Program, cluster *reconcile.Cluster, file *clusterfile.File) error {
	if err := cluster.RequireDeclarations(ctx); err != nil {
		return err
	}
	for _, kind := range clusterfile.Kinds {
		entries, err := cluster.Export(ctx, kind, file.Owner)
		if kind == clusterfile.KindAlert && errors.Is(err, client.ErrDenied) {
			fmt.Fprintln(p.Stderr, "Warning: alerts are omitted, because they require the admin role.")
		} else if err != nil {
			return err
		}
		file.Entries = append(file.Entries, entries...)
	}
	return nil
}
