package apply

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/reconcile"
	"github.com/rowlock/rowlock/internal/render"
)

// printPlan prints the steps about which there is anything to say.
func printPlan(p *cli.Program, out *cli.Output, plan *reconcile.Plan) error {
	steps := []*reconcile.Step{}
	for _, step := range plan.Steps {
		if step.Result != reconcile.Unchanged || len(step.Differences) > 0 {
			steps = append(steps, step)
		}
		for _, warning := range step.Warnings {
			fmt.Fprintf(p.Stderr, "Warning: %s %s: %s.\n", step.Kind, step.Name, warning)
		}
	}

	return out.Print(steps, func(table *render.Table) {
		for _, step := range steps {
			object := fmt.Sprintf("%s %s", step.Kind, step.Name)
			if format, ok := resultLines[step.Result]; ok {
				table.Line(fmt.Sprintf(format, object))
			}
			for _, difference := range step.Differences {
				table.Line(differenceLine(object, difference))
			}
		}
	})
}

// resultLines has the line of each result that concerns a whole object.
var resultLines = map[reconcile.Result]string{
	reconcile.Created:  "+ %s",
	reconcile.Deleted:  "- %s",
	reconcile.Released: "- %s  (loses its owner; its settings and tasks are kept)",
	reconcile.Orphaned: "! %s  (no longer in the file; kept without --prune)",
}

func differenceLine(object string, d reconcile.Difference) string {
	cluster := cmp.Or(d.Cluster, "default")
	file := cmp.Or(d.File, "default")
	values := func(format string, args ...any) string {
		if d.Secret {
			return fmt.Sprintf("%s  %s", object, d.Field)
		}
		return fmt.Sprintf("%s  %s: %s", object, d.Field, fmt.Sprintf(format, args...))
	}

	switch d.Verdict {
	case reconcile.Change:
		return "~ " + values("%s -> %s", cluster, file)
	case reconcile.Drift:
		return "! " + values("%s, file %s", cluster, file) + "  (changed outside the file; kept)"
	case reconcile.Conflict:
		what := "changed"
		if whole, _, isPart := strings.Cut(d.Field, "."); isPart {
			what = whole + " has changed"
		}
		return "x " + values("%s, file %s", cluster, file) + "  (" + what + " in the file and outside it)"
	default:
		return ". " + values("%s", cluster) + "  (not in the file; kept)"
	}
}

// summary counts the objects by result, as in "1 created, 3 unchanged, 1 with drift".
func summary(plan *reconcile.Plan) string {
	var parts []string
	add := func(count int, label string) {
		if count > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", count, label))
		}
	}
	for _, result := range []reconcile.Result{
		reconcile.Created, reconcile.Changed, reconcile.Deleted, reconcile.Released, reconcile.Skipped, reconcile.Unchanged,
	} {
		add(plan.Count(result), string(result))
	}

	drifted := plan.Count(reconcile.Orphaned)
	for _, step := range plan.Steps {
		if step.Has(reconcile.Drift) {
			drifted++
		}
	}
	add(drifted, "with drift")
	return cmp.Or(strings.Join(parts, ", "), "no objects")
}
