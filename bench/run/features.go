package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rowlock/rowlock/bench/internal/page"
)

// maxFeatureGrowth bounds the CPU time of a feature after tenfold growth, relative to before.
const maxFeatureGrowth = 20

// feature is a group of rows. bench/METHOD.md describes each.
type feature struct {
	name string
	// routine is what the programs run, if it is not named like the feature.
	routine string
	// baseline is the feature whose Go row the ratio refers to, if it is another.
	baseline   string
	interfaces string
	size       int
	// shellSize replaces size on the command line, where it starts a process for each item.
	shellSize int
	// runs is the number of runs at the larger size. The smaller sizes get three times as many.
	runs      int
	encrypted bool
	database  bool
	// prepare and check are not measured. check returns the sum for a routine that has no results.
	prepare func(*featureRig, context.Context, *featureRun) error
	check   func(*featureRig, context.Context, *featureRun) (int, error)
}

const allInterfaces = "go python typescript cli rest"

var features = []feature{
	{name: "workflows", interfaces: allInterfaces, size: 100, shellSize: 30},
	{name: "batches", interfaces: allInterfaces, size: 1000},
	{name: "steps", interfaces: allInterfaces, size: 100, shellSize: 15},
	{name: "children", interfaces: allInterfaces, size: 500, shellSize: 15},
	{name: "waits", interfaces: allInterfaces, size: 300},
	{name: "lists", interfaces: allInterfaces, size: 2000, prepare: (*featureRig).fill},
	{name: "loads", interfaces: allInterfaces, size: 2000, check: (*featureRig).sumPending},
	{name: "imports", interfaces: "go cli rest", size: 1000, prepare: (*featureRig).export, check: (*featureRig).sumPending},
	{name: "outbox", interfaces: "go python typescript", size: 300, database: true, check: (*featureRig).sumOutbox},
	{name: "relay", baseline: "loads", interfaces: "cli", size: 1000, database: true,
		prepare: (*featureRig).fillOutbox, check: (*featureRig).sumPending},
	{name: "apply", interfaces: "go cli", size: 500, prepare: (*featureRig).writeClusterFile, check: (*featureRig).sumSchedules},
	{name: "apply-unchanged", routine: "apply_unchanged", interfaces: "go cli", size: 500,
		prepare: (*featureRig).applyClusterFile, check: (*featureRig).sumSchedules},
	{name: "large", interfaces: allInterfaces, size: 1500, runs: 3},
	{name: "encrypted", routine: "batches", interfaces: "go python typescript cli", size: 1000, encrypted: true},
	{name: "encrypted-large", routine: "large", interfaces: "go python typescript cli", size: 1500, runs: 3, encrypted: true},
	{name: "exec", routine: "exec_worker", interfaces: "go cli", size: 1000, shellSize: 50,
		prepare: (*featureRig).fill, check: (*featureRig).sumResults},
	{name: "http", routine: "http_worker", interfaces: "go cli", size: 1000, prepare: (*featureRig).fill, check: (*featureRig).sumResults},
}

// featureCosts measures each feature through each interface that has it. A missed target only changes the table.
type featureCosts struct {
	workspace
	only, page, python string
	size               float64
	root               string // of the repository
	database           string // the URL of PostgreSQL, while it runs
}

func (c *featureCosts) defineFlags(flags *flag.FlagSet) {
	c.workspace.defineFlags(flags)
	flags.StringVar(&c.only, "only", "", "measure only these, separated by commas: any features of bench/METHOD.md, and any of "+allInterfaces)
	flags.StringVar(&c.page, "page", "", "write the results to this Markdown file, unless -only or -size is set")
	flags.StringVar(&c.python, "python", "python3", "Python interpreter that has psycopg, cryptography and the SDK's dependencies")
	flags.Float64Var(&c.size, "size", 1, "factor for all sizes, at most 1")
}

// featureRow is a feature through one interface.
type featureRow struct {
	feature
	through      string
	usual, grown cpuCost // of a run, less that of a run of size 1
}

// plan returns the selected rows. If no word of -only names a feature, all are selected, and likewise for the interfaces.
func (c *featureCosts) plan() (rows []featureRow, err error) {
	if !(c.size > 0 && c.size <= 1) {
		return nil, errors.New("-size must be positive, and at most 1")
	}
	var names, interfaces []string
	for word := range strings.FieldsFuncSeq(c.only, func(r rune) bool { return r == ',' }) {
		switch {
		case slices.ContainsFunc(features, func(f feature) bool { return f.name == word }):
			names = append(names, word)
		case slices.Contains(strings.Fields(allInterfaces), word):
			interfaces = append(interfaces, word)
		default:
			return nil, fmt.Errorf("-only: %q is neither a feature nor an interface", word)
		}
	}
	selects := func(words []string, word string) bool { return words == nil || slices.Contains(words, word) }
	for _, f := range features {
		for through := range strings.FieldsSeq(f.interfaces) {
			if !selects(names, f.name) || !selects(interfaces, through) {
				continue
			}
			row := featureRow{feature: f, through: through}
			if through == "cli" && f.shellSize > 0 {
				row.size = f.shellSize
			}
			row.size = max(2, int(float64(row.size)*c.size))
			rows = append(rows, row)
		}
	}
	if rows == nil {
		return nil, errors.New("-only: these interfaces have none of these features")
	}
	return rows, nil
}

func (c *featureCosts) run(ctx context.Context) error {
	rows, err := c.plan()
	if err != nil {
		return err
	}
	if c.only != "" || c.size != 1 {
		c.page = ""
	}
	if c.page != "" {
		if err := page.Check(c.page, "features"); err != nil {
			return err
		}
	}
	measure := func(database string) error {
		c.database = database
		return c.inTempDir(ctx, func(ctx context.Context) error { return c.tabulate(ctx, rows) })
	}
	if slices.ContainsFunc(rows, func(r featureRow) bool { return r.database }) {
		return withPostgres(ctx, c.dir, measure)
	}
	return measure("")
}

// tabulate prints each row as soon as it has been measured.
func (c *featureCosts) tabulate(ctx context.Context, rows []featureRow) error {
	table := "\n| feature | interface | size | client or worker, ms | server, ms | growth | ratio to Go |\n" +
		"|---|---|---:|---:|---:|---:|---:|\n"
	fmt.Print(table)
	inGo := map[string]featureRow{}
	for _, row := range rows {
		if err := c.measure(ctx, &row); err != nil {
			return fmt.Errorf("%s through %s: %w", row.name, row.through, err)
		}
		if row.through == "go" {
			inGo[row.name] = row
		}
		line := row.markdown(inGo[cmp.Or(row.baseline, row.name)])
		fmt.Print(line)
		table += line
	}
	if c.page == "" {
		return nil
	}
	return page.Replace(c.page, "features", table)
}

// measure fills in the costs of a row, on a new server.
func (c *featureCosts) measure(ctx context.Context, row *featureRow) (err error) {
	s, err := c.startServer(ctx, "features")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	rig, err := c.newRig(ctx, s, *row)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, rig.close()) }()

	runs := max(1, row.runs)
	var warmUp, fixed cpuCost
	for _, step := range []struct {
		cost       *cpuCost
		size, runs int
	}{
		{&warmUp, row.size, 2 * runs},
		{&fixed, 1, 3 * runs},
		{&row.usual, row.size, 3 * runs},
		{&row.grown, row.size * growthFactor, runs},
	} {
		if *step.cost, err = rig.mean(ctx, step.size, step.runs); err != nil {
			return fmt.Errorf("at size %d: %w", step.size, err)
		}
	}
	row.usual = row.usual.minus(fixed)
	row.grown = row.grown.minus(fixed)
	return nil
}

// markdown returns the row's line. It has no ratio if inGo has not been measured.
func (r featureRow) markdown(inGo featureRow) string {
	growth := "–"
	if r.usual.total() > 0 {
		factor := r.grown.total() / r.usual.total()
		growth = page.Mark(fmt.Sprintf("%.1f", factor), factor <= maxFeatureGrowth)
	}
	ratio := "–"
	if inGo.grown.total() > 0 {
		ratio = fmt.Sprintf("%.1f", r.grown.total()/float64(r.size)/(inGo.grown.total()/float64(inGo.size)))
	}
	return fmt.Sprintf("| `%s` | %s | %d → %d | %.1f → %.0f | %.1f → %.0f | %s | %s |\n", r.name, r.through, r.size, r.size*growthFactor,
		milliseconds(r.usual.client), milliseconds(r.grown.client), milliseconds(r.usual.server), milliseconds(r.grown.server), growth, ratio)
}

// cpuCost is the CPU time of a program and of its server.
type cpuCost struct{ client, server time.Duration }

func (c cpuCost) total() float64 { return (c.client + c.server).Seconds() }

// minus returns the difference, which noise cannot make negative.
func (c cpuCost) minus(other cpuCost) cpuCost {
	return cpuCost{max(0, c.client-other.client), max(0, c.server-other.server)}
}
