package schedule

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/internal/clusterfile"
	"github.com/rowlock/rowlock/internal/reconcile"
	"github.com/rowlock/rowlock/internal/render"
)

// 'schedule apply' and 'schedule import --apply' store schedules that have no owner. Package reconcile
// validates and writes them. This file chooses the schedules to prune, and prints the results.
//
// An entry is a schedule that was read from a file. To prune is to delete stored schedules that are not
// among the entries. For example, suppose that the file has the schedules shop-a, shop-b and shop-c,
// and the command has --prune --prefix shop-:
//
//	name     stored schedule       result
//	shop-a   the same as the file  unchanged
//	shop-b   differs               changed
//	shop-c   none                  created
//	shop-d   exists                deleted, after all puts
//	shop-e   has an owner          not listed
//	mail-a   exists                not listed, because it lacks the prefix

// applyResult is the outcome for one schedule.
type applyResult struct {
	Name        string           `json:"name"`
	Result      reconcile.Result `json:"result"`
	Fields      []string         `json:"changed_fields,omitempty"`
	Description string           `json:"description,omitempty"`
	Warnings    []string         `json:"warnings,omitempty"`
}

func applyCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "apply -f FILE",
		Short: "Create or update schedules from a file",
		Long: `Create or update schedules from a file.

The file is JSON or YAML: a list in the format of 'rowlock schedule export', or a response of the HTTP API. All
schedules are validated before any is stored. Unchanged schedules are left alone, so the command is idempotent.
Paused schedules stay paused. A schedule whose ticks are all in the past is skipped with a warning, if the
cluster lacks it. Repeat -f to apply several files as one.

The file overwrites changes that were made by hand. To keep them, use 'rowlock apply'.

--prune requires --prefix, a name prefix that only this file uses. After the file's schedules are stored, it
deletes the others that have the prefix, unless they have an owner. It refuses a file without schedules unless you
pass --allow-empty.`,
		Example: "  rowlock schedule apply -f schedules.json --dry-run\n" +
			"  rowlock schedule apply -f schedules.yaml --prune --prefix shop- --yes",
	}

	applier := newApplier(p, cmd)
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if applier.prune && len(args) == 1 && cmd.Flags().Changed("file") {
			return cli.Usagef(
				"unexpected argument %q: pass a name prefix with --prefix, and each file with -f",
				args[0])
		}
		return cli.Args(0, 0)(cmd, args)
	}

	paths := cmd.Flags().StringArrayP("file", "f", nil, "schedule file, or - for stdin; repeatable")
	cmd.Flags().BoolVar(&applier.prune, "prune", false, "delete the schedules with --prefix that are not in the file")
	cmd.Flags().StringVar(&applier.prefix, "prefix", "",
		"with --prune, delete only schedules whose names have this prefix")
	cmd.Flags().BoolVar(&applier.allowEmpty, "allow-empty", false,
		"let --prune delete all schedules if the file is an empty array")
	cmd.Flags().BoolVar(&applier.dryRun, "dry-run", false,
		"validate the file and show which schedules and fields would change")

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if len(*paths) == 0 || slices.Contains(*paths, "") {
			return cli.Usagef("-f FILE is required; use - for stdin")
		}
		if cmd.Flags().Changed("prefix") && (applier.prefix == "" || !applier.prune) {
			return cli.Usagef("--prefix requires --prune, and a name prefix such as shop-")
		}
		if applier.prune && applier.prefix == "" {
			return cli.Usagef("--prune requires --prefix, a name prefix that only this file uses; 'rowlock apply --prune' needs none")
		}

		entries, emptyFile, err := readFiles(p, *paths, applier.prune)
		if err != nil {
			return cli.Usagef("%s; nothing was changed", err)
		}
		return applier.connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			return applier.apply(ctx, c, entries, emptyFile)
		})
	}
	return cmd
}

// applier stores schedules for 'schedule apply' and 'schedule import --apply'.
type applier struct {
	p       *cli.Program
	cmd     *cobra.Command
	connect *cli.ClientFlags
	out     *cli.Output
	confirm *cli.Confirmation

	prune, allowEmpty, dryRun bool
	prefix                    string // only schedules whose names have this prefix may be pruned

	// importing is set for 'schedule import --apply', whose entries were converted from a crontab. A
	// stored schedule then keeps the settings that a crontab cannot express, and only the schedules
	// whose commands have left the crontab are pruned.
	importing bool
}

func newApplier(p *cli.Program, cmd *cobra.Command) *applier {
	a := &applier{
		p:       p,
		cmd:     cmd,
		connect: p.ClientFlags(cmd.Flags()),
		out:     p.OutputFlag(cmd),
		confirm: p.YesFlag(cmd),
	}
	a.connect.PayloadKeys(cmd.Flags())
	return a
}

// apply stores the entries, prunes other schedules if requested, and prints the results. emptyFile
// is the path of an input file without schedules, or "" if there is none.
func (a *applier) apply(
	ctx context.Context, c *cli.Connection, entries []clusterfile.Schedule, emptyFile string,
) error {
	plan, err := a.plan(ctx, c, entries)
	if err != nil {
		return fmt.Errorf("%w; nothing was changed", err)
	}

	// A file may be empty by accident, so it must not cause deletions without --allow-empty.
	deletions := plan.Count(reconcile.Deleted)
	if deletions > 0 && emptyFile != "" && !a.allowEmpty {
		return cli.Usagef(
			"%s has no schedules, so --prune would delete %s: pass --allow-empty to do so; nothing was changed",
			emptyFile, render.Count(deletions, "schedule"))
	}

	for _, step := range plan.Steps {
		for _, warning := range step.Warnings {
			fmt.Fprintf(a.p.Stderr, "Warning: schedule %s: %s.\n", step.Name, warning)
		}
	}
	if !a.dryRun {
		if deletions > 0 {
			err := a.confirm.Ask(true /* destroys */, "delete %s missing from the file", render.Count(deletions, "schedule"))
			if err != nil {
				return err
			}
		}
		if err := plan.Apply(ctx); err != nil {
			return fmt.Errorf("%w; apply the file again to continue", err)
		}
	}

	if err := a.print(plan); err != nil {
		return err
	}
	if a.dryRun && a.out.People() {
		fmt.Fprintln(a.p.Stderr, "Dry run: nothing was changed.")
	}
	return nil
}

// plan completes the entries from the stored schedules where they need it, and compares them.
func (a *applier) plan(ctx context.Context, c *cli.Connection, entries []clusterfile.Schedule) (*reconcile.Plan, error) {
	cluster := reconcile.New(c.Client)
	removed, err := a.reimport(ctx, cluster, entries)
	if err != nil {
		return nil, err
	}
	warnings, err := completeAbridged(ctx, c, entries)
	if err != nil {
		return nil, err
	}
	prune, err := a.prunable(ctx, cluster, entries, removed)
	if err != nil {
		return nil, err
	}
	plan, err := cluster.PlanSchedules(ctx, entries, prune)
	if err != nil {
		return nil, err
	}

	for i, step := range plan.Steps[:len(entries)] {
		if warnings[i] != "" {
			step.Warnings = slices.Insert(step.Warnings, 0, warnings[i])
		}
		if step.Has(reconcile.Drift) { // only a pause is kept against the file
			step.Warnings = append(step.Warnings, fmt.Sprintf(
				"it stays paused, although the file has paused: false; to resume it, run 'rowlock schedule resume %s'",
				advice.ShellWord(step.Name)))
		}
	}
	return plan, nil
}

// prunable returns the schedules to delete. For 'schedule apply --prune', those are the stored
// schedules that have the prefix and are not among the entries. Otherwise the candidates are the
// schedules in removed, whose commands have left the crontab. Without --prune they are kept, with a
// warning unless the user passed --prune=false.
func (a *applier) prunable(
	ctx context.Context, cluster *reconcile.Cluster, entries []clusterfile.Schedule, removed []string,
) ([]string, error) {
	switch {
	case a.prune && a.importing:
		return removed, nil

	case a.prune:
		kept := map[string]bool{}
		for _, entry := range entries {
			kept[entry.GetName()] = true
		}
		names, err := cluster.ScheduleNames(ctx, a.prefix)
		return slices.DeleteFunc(names, func(name string) bool { return kept[name] }), err

	case !a.pruneChosen():
		for _, name := range removed {
			fmt.Fprintf(a.p.Stderr,
				"Warning: schedule %[1]s is kept, but its command is not in the crontab: "+
					"to delete it, run 'rowlock schedule delete %[2]s'.\n",
				name, advice.ShellWord(name))
		}
	}
	return nil, nil
}

// readFiles combines the schedules of several files. It also returns the path of a file that has
// none, if any.
func readFiles(
	p *cli.Program, paths []string, prune bool,
) (all []clusterfile.Schedule, emptyFile string, err error) {
	hasMorePages := func(entry clusterfile.Schedule) bool { return entry.MorePages }
	sources := map[string]string{} // the path of the file that has each name
	for _, path := range paths {
		var entries []clusterfile.Schedule
		err := p.ReadDocument(path, func(text []byte) (warning string, err error) {
			entries, warning, err = clusterfile.ReadSchedules(path, text)
			if prune && slices.ContainsFunc(entries, hasMorePages) {
				err = errors.New(
					"the list continues on another page, whose schedules --prune would delete: use 'rowlock schedule export'")
			}
			return warning, err
		})
		if err != nil {
			return nil, "", err
		}

		for _, entry := range entries {
			if other, seen := sources[entry.GetName()]; seen {
				return nil, "", fmt.Errorf("%s: the name %q is also in %s",
					path, entry.GetName(), other)
			}
			sources[entry.GetName()] = path
		}

		if len(entries) == 0 {
			emptyFile = path
		}
		all = append(all, entries...)
	}
	return all, emptyFile, nil
}

func (a *applier) print(plan *reconcile.Plan) error {
	results := make([]applyResult, len(plan.Steps))
	for i, step := range plan.Steps {
		results[i] = applyResult{Name: step.Name, Result: step.Result, Description: step.Description, Warnings: step.Warnings}
		for _, difference := range step.Differences {
			if difference.Verdict == reconcile.Change {
				results[i].Fields = append(results[i].Fields, difference.Field)
			}
		}
		slices.Sort(results[i].Fields)
	}

	return a.out.Print(results, func(table *render.Table) {
		table.Head("name", "result", "description")
		for _, result := range results {
			if a.dryRun && len(result.Fields) > 0 {
				// The fields get their own line, because a cell would truncate them.
				fields := strings.Join(result.Fields, ", ")
				table.Line(fmt.Sprintf("Schedule %s would change in %s.", result.Name, fields))
			}
			table.Row(result.Name, string(result.Result), result.Description)
		}
	})
}
