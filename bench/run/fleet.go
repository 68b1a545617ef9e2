package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/bench/internal/page"
)

// maxFleetGrowth bounds a figure of the wide fleet, relative to the usual one. A cost that follows
// the fleet's size grows about tenfold, and one that follows tasks × workers a hundredfold.
const maxFleetGrowth = 20

// fleet measures what thousands of workers cost a server, at a usual size and at ten times that. A
// missed target only changes the table.
type fleet struct {
	workspace
	only, page string
	workers    int
}

func (c *fleet) defineFlags(flags *flag.FlagSet) {
	c.workspace.defineFlags(flags)
	flags.StringVar(&c.only, "only", "", "measure only these scenarios of bench/METHOD.md, separated by commas")
	flags.StringVar(&c.page, "page", "", "write the results to this Markdown file, unless -only is set")
	flags.IntVar(&c.workers, "workers", 500, "workers of the usual fleet, from 10 to 500; all other sizes follow")
}

// fleetScenario is a state of a server, and the figures that are measured in it.
type fleetScenario struct {
	name    string
	figures []fleetFigure
	// measure returns a value for each figure.
	measure func(r *fleetRig) ([]float64, error)
}

// fleetFigure is a row of the table.
type fleetFigure struct {
	name   string
	target float64 // for the wide fleet; 0 if there is none
	grows  bool    // it is a cost that is expected to follow the fleet's size
}

func (f fleetFigure) row(scenario string, usual, wide float64) string {
	growth := "–"
	if f.grows {
		growth = page.Mark(fmt.Sprintf("%.1f", wide/usual), wide <= maxFleetGrowth*usual)
	}
	target := "–"
	if f.target != 0 {
		target = page.Mark(fmt.Sprint(f.target), wide <= f.target)
	}
	return fmt.Sprintf("| `%s` | %s | %s | %s | %s | %s |\n", scenario, f.name, rounded(usual), rounded(wide), growth, target)
}

// rounded formats a value with two significant digits, but keeps all digits before the point.
func rounded(value float64) string {
	if value >= 10 {
		return fmt.Sprintf("%.0f", value)
	}
	return fmt.Sprintf("%.2g", value)
}

func (c *fleet) plan() (scenarios []fleetScenario, err error) {
	if c.workers < 10 || c.workers > 500 {
		return nil, errors.New("-workers must be from 10 to 500")
	}
	if c.only == "" {
		return fleetScenarios, nil
	}
	for name := range strings.SplitSeq(c.only, ",") {
		i := slices.IndexFunc(fleetScenarios, func(s fleetScenario) bool { return s.name == name })
		if i < 0 {
			return nil, fmt.Errorf("-only: %q is not a scenario", name)
		}
		scenarios = append(scenarios, fleetScenarios[i])
	}
	return scenarios, nil
}

func (c *fleet) run(ctx context.Context) error { return c.inTempDir(ctx, c.tabulate) }

// tabulate prints the rows of each scenario as soon as it has been measured.
func (c *fleet) tabulate(ctx context.Context) error {
	scenarios, err := c.plan()
	if err != nil {
		return err
	}
	publishes := c.page != "" && c.only == ""
	if publishes {
		if err := page.Check(c.page, "fleet"); err != nil {
			return err
		}
	}

	table := fmt.Sprintf("\n| scenario | figure | %d workers | %d workers | growth | target |\n",
		c.workers, c.workers*growthFactor) + "|---|---|---:|---:|---:|---:|\n"
	fmt.Print(table)
	for _, scenario := range scenarios {
		var results [2][]float64
		for side, workers := range []int{c.workers, c.workers * growthFactor} {
			if results[side], err = c.measure(ctx, scenario, workers); err != nil {
				return fmt.Errorf("%s with %d workers: %w", scenario.name, workers, err)
			}
		}
		for i, figure := range scenario.figures {
			row := figure.row(scenario.name, results[0][i], results[1][i])
			fmt.Print(row)
			table += row
		}
	}

	if !publishes {
		return nil
	}
	return page.Replace(c.page, "fleet", table)
}

// measure runs a scenario on a new server.
func (c *fleet) measure(ctx context.Context, scenario fleetScenario, workers int) (_ []float64, err error) {
	s, err := c.startServer(ctx, "fleet", "--pprof", "--memory-limit", "1536MiB")
	if err != nil {
		return nil, err
	}
	r := &fleetRig{population: newPopulation(ctx, s), binary: c.binary, workers: workers}
	defer func() { err = errors.Join(err, r.close(), s.close()) }()

	if err := awaitFeatureLevel(ctx, s.client); err != nil {
		return nil, err
	}
	return scenario.measure(r)
}
