package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/rowlock/rowlock/bench/internal/page"
)

const (
	growthFactor = 10
	// maxCPURatio bounds the CPU time per task after tenfold growth, relative to before.
	maxCPURatio = 1.2
	// maxLoneCommands bounds the log commands for one task, retry or tick on an otherwise idle server.
	maxLoneCommands = 5
)

// scaling checks that the cost of a task does not depend on the number of workers, queues, schedules, watchers or quotas. A missed target
// only changes the table.
type scaling struct {
	workspace
	only, page string
	length     time.Duration
	rate, size float64
	rounds     int
}

func (c *scaling) defineFlags(flags *flag.FlagSet) {
	c.workspace.defineFlags(flags)
	flags.StringVar(&c.only, "only", "", "measure only these, separated by commas: any of workers, queues, schedules, watchers and quotas, "+
		"and any of immediate, delayed, retried and tick")
	flags.StringVar(&c.page, "page", "", "write the results to this Markdown file, unless -only is set")
	flags.DurationVar(&c.length, "time", 2*time.Second, "duration of each load")
	flags.Float64Var(&c.rate, "rate", 5000, "tasks per second")
	flags.Float64Var(&c.size, "size", 1, "factor for the numbers of workers, queues, schedules, watchers and quotas, at most 1")
	flags.IntVar(&c.rounds, "rounds", 1, "number of rounds, of which the medians are shown")
}

// scalingGroup is the rows that share their servers.
type scalingGroup struct {
	dimension dimension
	kinds     []taskKind
}

// plan returns the selected rows. If no word of -only names a dimension, all are selected, and likewise for the kinds of tasks.
func (c *scaling) plan() (groups []scalingGroup, err error) {
	if c.length <= 0 || !(c.rate > 0) || !(c.size > 0 && c.size <= 1) || c.rounds < 1 {
		return nil, errors.New("-time, -rate, -size and -rounds must be positive, and -size at most 1")
	}
	var names []string
	var kinds []taskKind
	for word := range strings.FieldsFuncSeq(c.only, func(r rune) bool { return r == ',' }) {
		switch {
		case slices.ContainsFunc(dimensions, func(d dimension) bool { return d.name == word }):
			names = append(names, word)
		case slices.Contains(taskKinds, taskKind(word)):
			kinds = append(kinds, taskKind(word))
		default:
			return nil, fmt.Errorf("-only: %q is neither a dimension nor a kind of task", word)
		}
	}
	for _, d := range dimensions {
		own := slices.DeleteFunc(slices.Clone(taskKinds), func(k taskKind) bool {
			if kinds == nil {
				return k == tick && d.name != "workers" // ticks take seconds to count
			}
			return !slices.Contains(kinds, k)
		})
		if names == nil || slices.Contains(names, d.name) {
			d.small = max(1, int(float64(d.small)*c.size))
			groups = append(groups, scalingGroup{d, own})
		}
	}
	return groups, nil
}

func (c *scaling) run(ctx context.Context) error {
	groups, err := c.plan()
	if err != nil {
		return err
	}
	publishes := c.page != "" && c.only == ""
	if publishes {
		if err := page.Check(c.page, "scaling"); err != nil {
			return err
		}
	}
	debug.SetGCPercent(gcPercent)
	return c.inTempDir(ctx, func(ctx context.Context) error {
		table, err := c.measure(ctx, groups)
		fmt.Print(table)
		if err != nil || !publishes {
			return err
		}
		return page.Replace(c.page, "scaling", table)
	})
}

// measure returns the table. After an error, it has the rows that were complete.
func (c *scaling) measure(ctx context.Context, groups []scalingGroup) (string, error) {
	table := "\n| growth | tasks | CPU per task | ratio | commands per task | commands for a lone task |\n" +
		"|---|---|---:|---:|---:|---:|\n"
	for _, g := range groups {
		rows := make([]scalingRow, len(g.kinds))
		for range c.rounds {
			for side, n := range []int{g.dimension.small, g.dimension.small * growthFactor} {
				start := time.Now()
				costs, err := c.measureServer(ctx, g, n)
				if err != nil {
					return table, fmt.Errorf("%d %s: %w", n, g.dimension.name, err)
				}
				fmt.Fprintf(os.Stderr, "%d %s took %.1fs\n", n, g.dimension.name, time.Since(start).Seconds())
				for i, measured := range costs {
					rows[i][side] = append(rows[i][side], measured)
				}
			}
		}
		for i, row := range rows {
			table += row.markdown(g.dimension, g.kinds[i])
		}
	}
	return table, nil
}

// measureServer starts a server with n of a dimension, and measures each kind of task.
func (c *scaling) measureServer(ctx context.Context, g scalingGroup, n int) (costs []cost, err error) {
	s, err := c.startServer(ctx, "scaling")
	if err != nil {
		return nil, err
	}
	p := newPopulation(ctx, s)
	defer func() { err = errors.Join(err, p.close(), s.close()) }()
	if err := p.create(g.dimension, n); err != nil {
		return nil, err
	}
	if _, err := p.load(immediate, c.rate, c.length/2); err != nil { // the warm-up, which includes a checkpoint of the population
		return nil, err
	}
	costs = make([]cost, len(g.kinds))
	for i, k := range g.kinds {
		if k != tick {
			if costs[i], err = p.load(k, c.rate, c.length); err != nil {
				return nil, fmt.Errorf("%s: %w", k, err)
			}
		}
		if costs[i].lone, err = p.loneCommands(k); err != nil {
			return nil, fmt.Errorf("%s: %w", k, err)
		}
	}
	return costs, nil
}

// cost is what a server spends on a task.
type cost struct {
	micros, commands float64 // under load
	lone             float64 // log commands when there is no other task
}

// scalingRow holds the rounds before and after the growth.
type scalingRow [2][]cost

func (r scalingRow) medians(figure func(cost) float64) (before, after float64) {
	var values [2][]float64
	for side, rounds := range r {
		for _, c := range rounds {
			values[side] = append(values[side], figure(c))
		}
	}
	return median(values[0]), median(values[1])
}

func (r scalingRow) markdown(d dimension, k taskKind) string {
	loneBefore, loneAfter := r.medians(func(c cost) float64 { return c.lone })
	lone := page.Mark(fmt.Sprintf("%.0f → %.0f", loneBefore, loneAfter), max(loneBefore, loneAfter) <= maxLoneCommands)
	loaded := "– | – | –"
	if k != tick {
		cpuBefore, cpuAfter := r.medians(func(c cost) float64 { return c.micros })
		before, after := r.medians(func(c cost) float64 { return c.commands })
		ratio := page.Mark(fmt.Sprintf("%.2f", cpuAfter/cpuBefore), cpuAfter/cpuBefore <= maxCPURatio)
		loaded = fmt.Sprintf("%.0f → %.0f µs | %s | %.2f → %.2f", cpuBefore, cpuAfter, ratio, before, after)
	}
	return fmt.Sprintf("| %d → %d %s | %s | %s | %s |\n", d.small, d.small*growthFactor, d.name, k, loaded, lone)
}
