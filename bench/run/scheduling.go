package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/rowlock/rowlock/bench/internal/page"
)

// scheduling measures how well tasks that take time are scheduled. A missed target only changes the table.
type scheduling struct {
	workspace
	only, page, python string
	rounds             int
}

func (c *scheduling) defineFlags(flags *flag.FlagSet) {
	c.workspace.defineFlags(flags)
	flags.StringVar(&c.only, "only", "", "measure only these, separated by commas: any of go, python, typescript and bullmq, "+
		"and any workloads of bench/METHOD.md")
	flags.StringVar(&c.page, "page", "", "write the results to this Markdown file, unless -only is set")
	flags.StringVar(&c.python, "python", "python3", "Python interpreter that has the SDK's dependencies")
	flags.IntVar(&c.rounds, "rounds", 1, "number of rounds, of which the medians are shown")
}

// plan returns the selected rows and columns. If no word of -only names a workload, all are selected, and likewise for the systems.
func (c *scheduling) plan() (rows []workload, columns []system, err error) {
	if c.rounds < 1 {
		return nil, nil, errors.New("-rounds must be positive")
	}
	for word := range strings.FieldsFuncSeq(c.only, func(r rune) bool { return r == ',' }) {
		row := slices.IndexFunc(workloads, func(w workload) bool { return w.name == word })
		column := slices.IndexFunc(systems, func(s system) bool { return strings.EqualFold(string(s), word) })
		switch {
		case row >= 0:
			rows = append(rows, workloads[row])
		case column >= 0:
			columns = append(columns, systems[column])
		default:
			return nil, nil, fmt.Errorf("-only: %q is neither a workload nor a system", word)
		}
	}
	if rows == nil {
		rows = workloads
	}
	if columns == nil {
		columns = systems
	}
	return rows, columns, nil
}

func (c *scheduling) run(ctx context.Context) error { return c.inTempDir(ctx, c.tabulate) }

// tabulate prints each row as soon as it has been measured.
func (c *scheduling) tabulate(ctx context.Context) error {
	rows, columns, err := c.plan()
	if err != nil {
		return err
	}
	publishes := c.page != "" && c.only == ""
	if publishes {
		if err := page.Check(c.page, "scheduling"); err != nil {
			return err
		}
	}
	table := "| workload | result | ideal | Go | Python | TypeScript | BullMQ | target |\n|---|---|---:|---:|---:|---:|---:|---:|\n"
	fmt.Print(table)
	for _, w := range rows {
		results, err := c.measure(ctx, w, columns)
		if err != nil {
			return err
		}
		row := w.row(results)
		fmt.Print(row)
		table += row
	}
	if !publishes {
		return nil
	}
	return page.Replace(c.page, "scheduling", roundsNote(c.rounds)+"\n\n"+table)
}

// measure returns each system's result in each round.
func (c *scheduling) measure(ctx context.Context, w workload, columns []system) (map[system][]float64, error) {
	results := map[system][]float64{}
	for range c.rounds {
		for _, s := range columns {
			if s == bullMQ && !w.portable {
				continue
			}
			err := c.withRig(ctx, s, workloadTimeout, func(r *rig) {
				results[s] = append(results[s], w.measure(r))
			})
			if err != nil {
				return nil, fmt.Errorf("%s, %s: %w", w.name, s, err)
			}
		}
	}
	return results, nil
}

// row returns a line of the table. The target applies to Rowlock's worst result.
func (w workload) row(results map[system][]float64) string {
	cells := []string{"`" + w.name + "`", w.result, w.format(w.ideal)}
	var ours []float64
	for _, s := range systems {
		if results[s] == nil {
			cells = append(cells, "–")
			continue
		}
		result := median(results[s])
		cells = append(cells, w.format(result))
		if s != bullMQ {
			ours = append(ours, result)
		}
	}
	cells = append(cells, w.targetCell(ours))
	return "| " + strings.Join(cells, " | ") + " |\n"
}

// targetCell returns the target, marked if one of the results misses it.
func (w workload) targetCell(results []float64) string {
	met := w.target == unset || results == nil || slices.Max(results) <= w.target
	return page.Mark(w.format(w.target), met)
}

func (w workload) format(value float64) string {
	if value == unset {
		return "–"
	}
	return strconv.FormatFloat(value, 'f', w.decimals, 64)
}
