package apply

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/clusterfile"
	"github.com/rowlock/rowlock/internal/reconcile"
	"github.com/rowlock/rowlock/internal/render"
)

// Command returns the 'rowlock apply' command.
func Command(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "apply -f FILE",
		Short: "Apply a file of queues, schedules, alerts and quotas",
		Long: `Apply what has changed in a file of queues, schedules, alerts and quotas, and keep what was changed by hand.

The file is YAML or JSON, with the field names of the API. 'rowlock export' prints one.

  owner: shop
  queues:
    - {name: mail, max_running: 20, retention_seconds: 35d}
  schedules:
    - name: report
      spec: {expression: "0 9 * * *", time_zone: Europe/Berlin}
      task: {queue: mail, kind: report}
  alerts:
    - {name: mail, dead_letters: 0, url_env: MAIL_HOOK}
  quotas:
    - {pattern: mail, memory_bytes: 256MiB}

Each file needs its own owner, which marks its objects. Each line of the output starts with a sign:

  +  the object is created
  ~  the file has changed the field, and the cluster follows
  !  someone has changed the field by hand, and it is kept
  x  both have changed it, so nothing is applied
  .  the file does not state the field, and it is kept
  -  the object is pruned

Everything is validated before anything changes. After a failure, run the command again. Queues and schedules
require the operator role. Alerts, quotas and --prune require the admin role.`,
		Example: `  rowlock apply -f rowlock.yaml --dry-run
  rowlock apply -f rowlock.yaml --prune --yes`,
		Args: cli.Args(0, 0),
	}

	a := &applier{p: p, out: p.OutputFlag(cmd), confirm: p.YesFlag(cmd)}
	connect := p.ClientFlags(cmd.Flags())
	connect.PayloadKeys(cmd.Flags())

	flags := cmd.Flags()
	paths := flags.StringArrayP("file", "f", nil, "cluster file, or - for stdin; repeatable")
	flags.BoolVar(&a.dryRun, "dry-run", false, "change nothing, and exit with 6 if there are changes or drift")
	flags.BoolVar(&a.options.Prune, "prune", false, "delete the owner's objects that are no longer in the file; a queue only loses its owner")
	flags.BoolVar(&a.options.AllowEmpty, "allow-empty", false, "let --prune remove everything that an owner has")
	flags.BoolVar(&a.options.Force, "force", false, "overwrite changes that were made by hand, except for pauses")
	var wait time.Duration
	flags.DurationVar(&wait, "wait", 0, "how long to wait for a cluster that is starting or being upgraded")

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if len(*paths) == 0 || slices.Contains(*paths, "") {
			return cli.Usagef("-f FILE is required; use - for stdin")
		}
		if a.options.AllowEmpty && !a.options.Prune {
			return cli.Usagef("--allow-empty requires --prune")
		}
		files, err := readFiles(p, *paths)
		if err != nil {
			return err
		}

		return connect.RunWhenReady(cmd, wait, func(ctx context.Context, c *cli.Connection) (ready bool, err error) {
			cluster := reconcile.New(c.Client)
			if err := cluster.RequireDeclarations(ctx); err != nil {
				return false, fmt.Errorf("%w; nothing was changed", err)
			}
			return true, a.apply(ctx, cluster, files)
		})
	}
	return cmd
}

func readFiles(p *cli.Program, paths []string) ([]clusterfile.File, error) {
	reader := clusterfile.Reader{Getenv: p.Getenv}
	for _, path := range paths {
		err := p.ReadDocument(path, func(text []byte) (warning string, err error) {
			return reader.Read(path, text)
		})
		if err != nil {
			return nil, cli.Usagef("%s; nothing was changed", err)
		}
	}
	return reader.Files, nil
}

// applier has the flags of 'rowlock apply'.
type applier struct {
	p       *cli.Program
	out     *cli.Output
	confirm *cli.Confirmation
	options reconcile.Options
	dryRun  bool
}

func (a *applier) apply(ctx context.Context, cluster *reconcile.Cluster, files []clusterfile.File) error {
	plan, err := cluster.Plan(ctx, files, a.options)
	if err != nil {
		return fmt.Errorf("%w; nothing was changed", err)
	}
	if err := printPlan(a.p, a.out, plan); err != nil {
		return err
	}
	if plan.AlertsUnread && a.dryRun {
		fmt.Fprintln(a.p.Stderr, "Warning: alerts were not checked, because they require the admin role.")
	}
	if err := plan.CheckConflicts(); err != nil {
		return fmt.Errorf("%w; nothing was changed", err)
	}

	if a.dryRun {
		fmt.Fprintf(a.p.Stderr, "Dry run: %s. Nothing was changed.\n", summary(plan))
		if !plan.InSync() {
			return &cli.ExitError{Code: cli.ExitDiffers}
		}
		return nil
	}

	if deleted := plan.Count(reconcile.Deleted); deleted > 0 {
		if err := a.confirm.Ask(true /* destroys */, "delete %s", render.Count(deleted, "object")); err != nil {
			return err
		}
	}
	done := summary(plan)
	if err := plan.Apply(ctx); err != nil {
		fmt.Fprintln(a.p.Stderr, "Only some of the changes may have been applied. Fix any error, and apply the file again to continue.")
		return err
	}
	fmt.Fprintf(a.p.Stderr, "Applied: %s.\n", done)
	return nil
}
