package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rowlock/rowlock/bench/internal/page"
)

// outageTimeout covers the longest outage and the longest backoff that can follow it.
const outageTimeout = 6 * time.Minute

// contender is a column of the table of outages, and a line of the chart. All contenders run the
// same handlers on Node.js.
type contender struct {
	name    string
	system  system
	breaker bool
	color   string
	width   int // of its line; the first is wide, because the second coincides with it
}

var contenders = []contender{
	{name: "BullMQ", system: bullMQ, color: "#b6bfc9", width: 7},
	{name: "Rowlock without a breaker", system: typeScriptSDK, color: "#bc4c00", width: 2},
	{name: "Rowlock with a breaker", system: typeScriptSDK, breaker: true, color: "#0969da", width: 2},
}

// outages measures tasks that call a failing service, on the rig of the scheduling benchmark.
// A missed target only changes the table.
type outages struct {
	workspace
	page  string
	chart string
}

func (c *outages) defineFlags(flags *flag.FlagSet) {
	c.workspace.defineFlags(flags)
	flags.StringVar(&c.page, "page", "", "write the results to this Markdown file")
	flags.StringVar(&c.chart, "chart", "", "draw the scenario \"outage\" in this SVG file")
}

func (c *outages) run(ctx context.Context) error {
	if c.page != "" {
		if err := page.Check(c.page, "outages"); err != nil {
			return err
		}
	}
	incidents, err := c.playAll(ctx)
	if err != nil {
		return err
	}

	table := outageTable(incidents)
	fmt.Print(table)
	if c.chart != "" {
		chart := outageChart(incidents["outage"])
		if err := os.WriteFile(c.chart, []byte(chart), 0o644); err != nil {
			return err
		}
	}
	if c.page == "" {
		return nil
	}
	return page.Replace(c.page, "outages", "\n"+table)
}

// playAll returns the incidents of each scenario, in the order of contenders. They mostly wait, so
// they all run at the same time.
func (c *outages) playAll(ctx context.Context) (map[string][]incident, error) {
	incidents := map[string][]incident{}
	group, ctx := errgroup.WithContext(ctx)
	for _, scenario := range scenarios {
		row := make([]incident, len(contenders))
		incidents[scenario.name] = row
		for i, contender := range contenders {
			group.Go(func() (err error) {
				row[i], err = c.play(ctx, scenario, contender)
				if err != nil {
					return fmt.Errorf("%s, %s: %w", scenario.name, contender.name, err)
				}
				return nil
			})
		}
	}
	return incidents, group.Wait()
}

// play runs a scenario with its own directory, server and worker.
func (c *outages) play(ctx context.Context, s scenario, contender contender) (incident, error) {
	var result incident
	bench := scheduling{workspace: c.workspace}
	err := bench.inTempDir(ctx, func(ctx context.Context) error {
		return bench.withRig(ctx, contender.system, outageTimeout, func(r *rig) {
			r.addWorkers(1, 16)
			if contender.breaker {
				r.rowlock("queue set default --breaker kind")
			}
			result = s.play(r)

			// A worker that does nothing would meet several targets.
			r.checkWorkers()
			if r.ctx.Err() == nil && len(result.failures) == 0 {
				r.fail(fmt.Errorf("no call failed; the worker logged: %s", r.workers[0].Stderr))
			}
		})
	})
	return result, err
}

func outageTable(incidents map[string][]incident) string {
	var table strings.Builder
	table.WriteString("| scenario | result |")
	for _, contender := range contenders {
		fmt.Fprintf(&table, " %s |", contender.name)
	}
	table.WriteString(" target |\n|---|---|---:|---:|---:|---:|\n")

	for _, scenario := range scenarios {
		for _, score := range scenario.scores {
			table.WriteString(score.row(scenario.name, incidents[scenario.name]))
		}
	}
	return table.String()
}

// row returns a line of the table. The target applies to Rowlock with a breaker.
func (s score) row(scenario string, incidents []incident) string {
	goal := workload{decimals: s.decimals, target: s.target}
	cells := []string{"`" + scenario + "`", s.name}
	var judged []float64
	for i, contender := range contenders {
		result := s.of(incidents[i])
		cells = append(cells, goal.format(result))
		if contender.breaker {
			judged = append(judged, result)
		}
	}
	cells = append(cells, goal.targetCell(judged))
	return "| " + strings.Join(cells, " | ") + " |\n"
}
