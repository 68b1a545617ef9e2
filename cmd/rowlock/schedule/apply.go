package schedule

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Applying a file has two phases. First, compareAll sends every schedule to the servers as a dry run,
// so that an invalid one stops the command before anything has changed. Then storeChanges puts the
// schedules that differ, and deletes those that are pruned. The second phase is not atomic, but the
// same command continues it after a failure.
//
// An entry is a schedule that was read from a file. To prune is to delete the stored schedules that
// are not among the entries. read.go parses the files, and changes.go finds the fields that differ.
//
// For example, suppose that the file has the schedules shop-a, shop-b and shop-c, and the command
// has --prune --prefix shop-:
//
//	name     stored schedule       result      second phase
//	shop-a   the same as the file  unchanged   nothing
//	shop-b   differs               changed     put
//	shop-c   none                  created     put
//	shop-d   exists                deleted     delete, after all puts
//	mail-a   exists                not listed  nothing, because it lacks the prefix

// applyResult is the outcome for one schedule.
type applyResult struct {
	Name        string   `json:"name"`
	Result      string   `json:"result"` // created, changed, unchanged, skipped or deleted
	Fields      []string `json:"changed_fields,omitempty"`
	Description string   `json:"description,omitempty"`
	Warnings    []string `json:"warnings,omitempty"`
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

--prune deletes other schedules after all those in the file are stored. It refuses a file without schedules
unless you pass --allow-empty. If others also keep schedules in the cluster, add --prefix with a name prefix
that only this file uses: --prune then deletes only schedules that have it.`,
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
	cmd.Flags().BoolVar(&applier.prune, "prune", false, "delete schedules that are not in the file")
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
	ctx context.Context, c *cli.Connection, entries []entry, emptyFile string,
) error {
	// Match the entries that were converted from a crontab with the schedules of an earlier import.
	// removed names the schedules whose commands are no longer in the crontab.
	removed, err := a.reimport(ctx, c, entries)
	if err != nil {
		return fmt.Errorf("%w; nothing was changed", err)
	}

	// Read payloads as they are stored, without decrypting them. A schedule whose payload is
	// encrypted with an old key then counts as changed, and is stored again with the current key.
	ctx = client.AsStored(ctx)
	results, err := compareAll(ctx, c, entries)
	if err != nil {
		return fmt.Errorf("%w; nothing was changed", err)
	}

	deletions, err := a.planDeletions(ctx, c, entries, removed)
	if err != nil {
		return err
	}

	// A file may be empty by accident, so it must not cause deletions without --allow-empty.
	if len(deletions) > 0 && emptyFile != "" && !a.allowEmpty {
		return cli.Usagef(
			"%s has no schedules, so --prune would delete %s: pass --allow-empty to do so; nothing was changed",
			emptyFile, render.Count(len(deletions), "schedule"))
	}

	printWarnings(a.p, results)
	if !a.dryRun {
		if len(deletions) > 0 {
			count := render.Count(len(deletions), "schedule")
			err := a.confirm.Ask(true /* destroys */, "delete %s missing from the file", count)
			if err != nil {
				return err
			}
		}
		if err := storeChanges(ctx, c, entries, results, deletions); err != nil {
			return err
		}
	}

	if err := a.print(append(results, deletions...)); err != nil {
		return err
	}
	if a.dryRun && a.out.People() {
		fmt.Fprintln(a.p.Stderr, "Dry run: nothing was changed.")
	}
	return nil
}

// planDeletions returns the schedules to delete. For 'schedule apply --prune', those are the stored
// schedules that have the prefix and are not among the entries. Otherwise the candidates are the
// schedules in removed, whose commands have left the crontab. Without --prune they are kept, with a
// warning unless the user passed --prune=false.
func (a *applier) planDeletions(
	ctx context.Context, c *cli.Connection, entries []entry, removed []string,
) (deletions []applyResult, err error) {
	if a.prune && !a.importing {
		return listPrunable(ctx, c, entries, a.prefix)
	}

	if !a.prune && a.pruneChosen() {
		return nil, nil
	}
	for _, name := range removed {
		if a.prune {
			deletions = append(deletions, applyResult{Name: name, Result: "deleted"})
			continue
		}
		fmt.Fprintf(a.p.Stderr,
			"Warning: schedule %[1]s is kept, but its command is not in the crontab: "+
				"to delete it, run 'rowlock schedule delete %[2]s'.\n",
			name, advice.ShellWord(name))
	}
	return deletions, nil
}

// readFiles combines the schedules of several files. It also returns the path of a file that has
// none, if any.
func readFiles(
	p *cli.Program, paths []string, prune bool,
) (all []entry, emptyFile string, err error) {
	hasMorePages := func(e entry) bool { return e.morePages }
	sources := map[string]string{} // the path of the file that has each name
	for _, path := range paths {
		entries, err := readFile(p, path)
		if err == nil && prune && slices.ContainsFunc(entries, hasMorePages) {
			err = errors.New(
				"the list continues on another page, whose schedules --prune would delete: use 'rowlock schedule export'")
		}
		if err != nil {
			return nil, "", fmt.Errorf("%s: %w", path, err)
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

func printWarnings(p *cli.Program, results []applyResult) {
	for _, result := range results {
		for _, warning := range result.Warnings {
			fmt.Fprintf(p.Stderr, "Warning: schedule %s: %s.\n", result.Name, warning)
		}
	}
}

func (a *applier) print(results []applyResult) error {
	return a.out.Print(results, func(table *render.Table) {
		table.Head("name", "result", "description")
		for _, result := range results {
			if a.dryRun && len(result.Fields) > 0 {
				// The fields get their own line, because a cell would truncate them.
				fields := strings.Join(result.Fields, ", ")
				table.Line(fmt.Sprintf("Schedule %s would change in %s.", result.Name, fields))
			}
			table.Row(result.Name, result.Result, result.Description)
		}
	})
}

// storeChanges puts the new and changed schedules, and then deletes the pruned schedules. In this
// order, a renamed schedule is not lost if a put fails. results[i] is the result of comparing
// entries[i], and deletions lists the schedules to delete.
func storeChanges(
	ctx context.Context, c *cli.Connection, entries []entry, results, deletions []applyResult,
) error {
	explain := func(name string, err error) error {
		if err != nil {
			return fmt.Errorf("schedule %s: %w; apply the file again to continue", name, err)
		}
		return nil
	}

	err := forEachConcurrently(ctx, len(entries), func(ctx context.Context, i int) error {
		if results[i].Result == "unchanged" || results[i].Result == "skipped" {
			return nil
		}
		put := entries[i].PutScheduleRequest
		put.DryRun = false // compareOne has set it
		put.RequestId = cli.NewRequestID()
		response, err := c.ScheduleAPI.PutSchedule(ctx, put)
		if response.GetSkipped() { // its last tick has passed since the comparison
			results[i].Result = "skipped"
		}
		return explain(put.GetName(), err)
	})
	if err != nil {
		return err
	}

	return forEachConcurrently(ctx, len(deletions), func(ctx context.Context, i int) error {
		name := deletions[i].Name
		req := &rowlockv1.DeleteScheduleRequest{Name: name, RequestId: cli.NewRequestID()}
		_, err := c.ScheduleAPI.DeleteSchedule(ctx, req)
		return explain(name, err)
	})
}

// compareAll validates all schedules with a dry run on the servers, and reports what storing them
// would change.
func compareAll(ctx context.Context, c *cli.Connection, entries []entry) ([]applyResult, error) {
	results := make([]applyResult, len(entries))
	err := forEachConcurrently(ctx, len(entries), func(ctx context.Context, i int) (err error) {
		if results[i], err = compareOne(ctx, c, entries[i]); err != nil {
			return fmt.Errorf("schedule %s: %w", entries[i].GetName(), err)
		}
		return nil
	})
	return results, err
}

// compareOne validates one schedule, and reports what storing it would change. It modifies the
// entry, so that storeChanges later sends what was compared.
func compareOne(ctx context.Context, c *cli.Connection, entry entry) (applyResult, error) {
	result := applyResult{Name: entry.GetName(), Result: "changed"}
	req := &rowlockv1.GetScheduleRequest{Name: entry.GetName()}
	response, err := c.ScheduleAPI.GetSchedule(ctx, req)
	if err != nil && status.Code(err) != codes.NotFound {
		return result, err
	}

	stored := response.GetSchedule()
	if entry.abridged {
		if result.Warnings, err = keepPayloads(entry, stored); err != nil {
			return result, err
		}
	}
	keepSpacing(entry, stored)

	// The dry run validates the entry, and returns the schedule as it would be stored. With
	// SkipIfEnded, a new schedule whose ticks are all in the past is skipped instead of refused.
	entry.DryRun = true
	entry.SkipIfEnded = true
	checked, err := c.ScheduleAPI.PutSchedule(ctx, entry.PutScheduleRequest)
	if err != nil {
		return result, err
	}

	want := checked.GetSchedule()
	want.Paused = want.GetPaused() || stored.GetPaused() // a paused schedule stays paused
	result.Description = want.GetDescription()
	result.Warnings = append(result.Warnings, checked.GetWarnings()...)
	switch {
	case checked.GetSkipped():
		result.Result = "skipped"
	case stored == nil:
		result.Result = "created"
	default:
		result.Fields, err = changedFields(stored, want)
		if len(result.Fields) == 0 {
			result.Result = "unchanged"
		}
	}
	return result, err
}

// keepPayloads handles an entry that is an API response without payloads. The API omits payloads
// when it lists schedules, so storing such an entry unchanged would erase them. keepPayloads copies
// them from the stored schedule, which is nil if there is none, and fails if it cannot.
func keepPayloads(entry entry, stored *rowlockv1.Schedule) (warnings []string, err error) {
	to := templates(entry)
	from := templates(stored)

	// Unless the entry certainly came from a list, a new schedule may really have no payload, so it
	// only gets a warning.
	if stored == nil && !entry.listed {
		return []string{
			"it has no payload; if it comes from the API's list, which omits payloads, use 'rowlock schedule export'",
		}, nil
	}

	// Payloads are copied by position, so both schedules must have the same tasks.
	sameTask := func(a, b *rowlockv1.NewTask) bool {
		return a.GetKind() == b.GetKind() && a.GetRef() == b.GetRef()
	}
	hasPayloads := slices.ContainsFunc(from, hasPayload)
	tasksDiffer := hasPayloads && !slices.EqualFunc(to, from, sameTask)
	if stored == nil || stored.GetRedacted() || tasksDiffer {
		return nil, cli.Usagef(
			"the API's list omits payloads, and no stored schedule has them: use 'rowlock schedule export'")
	}
	if !hasPayloads {
		return nil, nil
	}

	for i := range to {
		to[i].Payload = from[i].GetPayload()
	}
	return []string{"the API's list omits payloads, so the stored ones are kept"}, nil
}

// keepSpacing gives the entry each stored payload that differs from its own only in the white space
// of its JSON, as can happen after an export. The servers compare bytes, so they would otherwise
// see a changed schedule, and treat its unfinished runs as outdated.
func keepSpacing(entry entry, stored *rowlockv1.Schedule) {
	to := templates(entry)
	from := templates(stored)
	for i := range min(len(to), len(from)) {
		if compactJSON(to[i].GetPayload()) == compactJSON(from[i].GetPayload()) {
			to[i].Payload = from[i].GetPayload()
		}
	}
}

// compactJSON returns a payload without the spacing of its JSON, or unchanged if it is not JSON.
func compactJSON(payload []byte) string {
	var b bytes.Buffer
	if err := json.Compact(&b, payload); err != nil {
		return string(payload)
	}
	return b.String()
}

// listPrunable returns the stored schedules that have the prefix and are not in entries.
func listPrunable(
	ctx context.Context, c *cli.Connection, entries []entry, prefix string,
) (deletions []applyResult, err error) {
	stored, err := listAll(ctx, c, prefix)
	if err != nil {
		return nil, err
	}

	kept := map[string]bool{}
	for _, e := range entries {
		kept[e.GetName()] = true
	}
	for _, s := range stored {
		if !kept[s.GetName()] {
			deletions = append(deletions, applyResult{Name: s.GetName(), Result: "deleted"})
		}
	}
	return deletions, nil
}
