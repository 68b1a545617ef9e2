package main

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/rowlock/rowlock/bench/internal/page"
)

// published is one system's rate or time on the page of results.
type published struct {
	system string
	text   string  // with its unit
	cost   float64 // in seconds, so lower is better
}

// contest is a measurement with the results of several systems. Rowlock's result is the first.
type contest struct {
	title   string
	results []published
}

// comparison is a measurement with Rowlock's result and the best other result.
type comparison struct {
	title      string
	anchor     string // of its section
	ours, best published
}

func (c comparison) slowdown() float64 { return c.ours.cost / c.best.cost }

// comparedSections are the sections of the page of results that have other systems. Only their rates
// and times are compared, not their counts or CPU times.
var comparedSections = []struct {
	name, anchor string
	contests     func(page.Table) []contest
}{
	{"peers", "rowlock-and-others", peerContests},
	{"latency", "latency-at-a-fixed-rate", latencyContests},
	{"sdks", "python-and-typescript", sdkContests},
	{"celery", "as-celerys-broker", celeryContests},
	{"scheduling", "tasks-that-take-time", durationContests("TypeScript")},
	{"outages", "outages-of-a-service", durationContests("Rowlock without a breaker")},
	{"combine", "combined-calls", combineContests},
	{"steps", "durable-steps", stepContests},
}

// readComparisons returns all comparisons of a page. A section without one is an error, because a
// change to its format could otherwise hide a loss.
func readComparisons(results string) ([]comparison, error) {
	var all []comparison
	for _, section := range comparedSections {
		tables, err := page.Tables(results, section.name)
		if err != nil {
			return nil, err
		}
		var contests []contest
		for _, table := range tables {
			contests = append(contests, section.contests(table)...)
		}
		contests = slices.DeleteFunc(contests, contest.unopposed)
		if len(contests) == 0 {
			return nil, fmt.Errorf("%s: the section %s has no comparison", results, section.name)
		}
		for _, c := range contests {
			ours, best, err := c.decide()
			if err != nil {
				return nil, fmt.Errorf("%s: %s: %w", results, c.title, err)
			}
			all = append(all, comparison{title: c.title, anchor: section.anchor, ours: ours, best: best})
		}
	}
	return all, nil
}

func (p published) measured() bool { return p.text != "" && p.text != "–" }

// unopposed reports whether the contest lacks a result of Rowlock, or of any other system.
func (c contest) unopposed() bool {
	return len(c.results) == 0 || !c.results[0].measured() || !slices.ContainsFunc(c.results[1:], published.measured)
}

// decide returns Rowlock's result and the best other result, which names all systems that tie.
func (c contest) decide() (ours, best published, err error) {
	for i, result := range c.results {
		if !result.measured() {
			continue
		}
		result.cost, err = costOf(result.text)
		if err != nil {
			return ours, best, err
		}
		switch {
		case i == 0:
			ours = result
		case !best.measured() || result.cost < best.cost:
			best = result
		case result.cost == best.cost:
			best.system += " and " + result.system
		}
	}
	return ours, best, nil
}

// costOf converts a time, or the interval of a rate, to seconds.
func costOf(text string) (float64, error) {
	if text == "overloaded" {
		return math.Inf(1), nil
	}
	number := strings.TrimRight(text, " kms/")
	value, err := strconv.ParseFloat(number, 64)
	if err == nil {
		switch text[len(number):] {
		case "k/s":
			return 1 / (1000 * value), nil
		case "/s":
			return 1 / value, nil
		case " ms":
			return value / 1000, nil
		case " s":
			return value, nil
		}
	}
	return 0, fmt.Errorf("%q is neither a rate nor a time", text)
}

// withUnit appends a unit to a cell that is a bare number.
func withUnit(cell, unit string) string {
	if _, err := strconv.ParseFloat(cell, 64); err != nil {
		return cell
	}
	return cell + unit
}

// peerColumns describes the columns of bench/peers whose names are unclear outside their table.
var peerColumns = map[string]string{
	"enqueue, 1 caller":     "enqueues by one caller",
	"64 callers":            "enqueues by 64 callers that share a client",
	"batched":               "enqueues in batches",
	"drain":                 "draining a backlog",
	"pick-up at 100/s, p50": "median time from enqueue to start",
	"p99":                   "99th percentile of the time from enqueue to start",
}

// peerContests reads a table with a row for each system.
func peerContests(t page.Table) (contests []contest) {
	setup := t.Columns[0]
	if setup == "" || len(t.Rows) == 0 || !strings.HasPrefix(t.Rows[0][0], "Rowlock") {
		return nil
	}
	setup = strings.ToUpper(setup[:1]) + setup[1:]
	for _, column := range t.Columns[1:] {
		if strings.Contains(column, "round trip") {
			continue
		}
		c := contest{title: setup + ": " + cmp.Or(peerColumns[column], column)}
		for _, row := range t.Rows {
			if row[0] != "ratio" {
				system, _, _ := strings.Cut(row[0], ",")
				c.results = append(c.results, published{system: system, text: t.Cell(row, column)})
			}
		}
		contests = append(contests, c)
	}
	return contests
}

// latencyContests reads the phase without background work, which is the only one for all systems.
func latencyContests(t page.Table) (contests []contest) {
	const quiet = ", no other work"
	if len(t.Rows) == 0 || t.Rows[0][0] != "Rowlock"+quiet {
		return nil
	}
	for _, percentile := range []struct{ column, name string }{{"enqueue p50", "Median"}, {"p99", "p99"}, {"p99.9", "p99.9"}} {
		c := contest{title: percentile.name + " enqueue latency at a fixed rate, with a connection per producer"}
		for _, row := range t.Rows {
			if system, ok := strings.CutSuffix(row[0], quiet); ok {
				c.results = append(c.results, published{system: system, text: t.Cell(row, percentile.column)})
			}
		}
		contests = append(contests, c)
	}
	return contests
}

// sdkContests reads a table in which the peer's name precedes its rate.
func sdkContests(t page.Table) (contests []contest) {
	for _, row := range t.Rows {
		peer, rate, _ := strings.Cut(t.Cell(row, "peer"), " ")
		contests = append(contests, contest{row[0], []published{
			{text: withUnit(t.Cell(row, "Rowlock"), "/s")},
			{system: peer, text: withUnit(rate, "/s")},
		}})
	}
	return contests
}

func celeryContests(t page.Table) (contests []contest) {
	for _, row := range t.Rows {
		contests = append(contests, rowContest("As Celery's broker: "+row[0], t, row, "/s", "Rowlock", "Redis"))
	}
	return contests
}

func stepContests(t page.Table) (contests []contest) {
	for _, row := range t.Rows {
		contests = append(contests, rowContest("Durable runs of "+row[0], t, row, "/s", "Rowlock", "Restate", "DBOS"))
	}
	return contests
}

// durationContests compares BullMQ with the column that has the same language and settings.
func durationContests(ours string) func(page.Table) []contest {
	return func(t page.Table) (contests []contest) {
		for _, row := range t.Rows {
			if result := t.Cell(row, "result"); strings.Contains(result, "seconds") {
				contests = append(contests, rowContest(row[0]+": "+result, t, row, " s", ours, "BullMQ"))
			}
		}
		return contests
	}
}

// combineContests compares pg-boss with the SDK that has the same language.
func combineContests(t page.Table) []contest {
	c := contest{title: "A backlog of tasks that share their calls, in TypeScript"}
	for _, system := range []string{"Rowlock, TypeScript", "pg-boss"} {
		row := t.Row(system)
		if row == nil {
			return nil
		}
		c.results = append(c.results, published{system: system, text: withUnit(t.Cell(row, "seconds with shared calls"), " s")})
	}
	return []contest{c}
}

// rowContest reads a row that has a column for each system. Bare numbers have the given unit.
func rowContest(title string, t page.Table, row []string, unit string, columns ...string) contest {
	c := contest{title: title}
	for _, column := range columns {
		c.results = append(c.results, published{system: column, text: withUnit(t.Cell(row, column), unit)})
	}
	return c
}
