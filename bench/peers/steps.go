package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

const (
	// stepsComparison is the value of -only that selects the comparison of durable steps.
	stepsComparison = "steps"
	stepScripts     = "bench/peers/steps"
	stepsInstall    = stepScripts + "/install"
	stepsCallers    = 64
)

// stepCounts are the numbers of steps per run that are measured.
var stepCounts = []int{3, 10}

// stepSystem is a system with durable steps. Its script takes the arguments SECONDS CALLERS STEPS..., finds its server in $BENCH_ADDR,
// and prints a stepReport as its last line.
type stepSystem struct {
	name, script string
	serve        func(ctx context.Context, h *host) (addr, version string, err error)

	version string
	rounds  [][]stepFigures
}

type stepReport struct {
	Version string        `json:"version"`
	Figures []stepFigures `json:"figures"` // one for each of stepCounts
}

type stepFigures struct {
	Rate    float64 `json:"rate"`    // runs per second
	Latency float64 `json:"latency"` // the median of a single caller, in milliseconds
}

// compareSteps measures every system and prints the table. If -out is set, it also updates the published pages.
func compareSteps(ctx context.Context, c config) error {
	restate := func(ctx context.Context, h *host) (string, string, error) { return serveRestate(ctx, h, stepScripts) }
	systems := []*stepSystem{
		{name: "Rowlock", script: "rowlock.mjs", serve: serveRowlock},
		{name: "Restate", script: "restate.mjs", serve: restate},
		{name: "DBOS", script: "dbos.mjs", serve: servePostgres},
	}
	for round := range c.rounds {
		for turn := range systems {
			s := systems[(round+turn)%len(systems)]
			fmt.Fprintf(os.Stderr, "round %d of %d: steps, %s\n", round+1, c.rounds, s.name)
			if err := s.measure(ctx, c); err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
		}
	}
	table, versions := stepsTable(systems), "\n"
	for _, s := range systems {
		versions += fmt.Sprintf("- %s: %s.\n", s.name, s.version)
	}
	fmt.Print(table, versions)
	if c.out == "" {
		return nil
	}
	return publish(c, stepsComparison, table, versions)
}

// measure starts the system's server and adds a round.
func (s *stepSystem) measure(ctx context.Context, c config) (err error) {
	for _, file := range []string{"node_modules", "../../../sdk/typescript/dist"} {
		if _, err := os.Stat(filepath.Join(stepScripts, file)); err != nil {
			return &missingError{filepath.Join(stepScripts, file), stepsInstall}
		}
	}
	h, err := newHost(c)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, h.close()) }()
	node, err := h.program("node", stepsInstall)
	if err != nil {
		return err
	}
	addr, server, err := s.serve(ctx, h)
	if err != nil {
		return err
	}
	args := []string{s.script, fmt.Sprint(c.each.Seconds()), strconv.Itoa(stepsCallers)}
	for _, count := range stepCounts {
		args = append(args, strconv.Itoa(count))
	}
	t := trial{interpreter: node, dir: stepScripts}
	t.env = append(neutralEnvironment(), "BENCH_ADDR="+addr, "NODE_ENV=production", "RESTATE_LOGGING=WARN")
	out, err := t.output(ctx, args...)
	if err != nil {
		return err
	}
	var report stepReport
	if json.Unmarshal([]byte(out[strings.LastIndex(out, "\n")+1:]), &report) != nil || len(report.Figures) != len(stepCounts) {
		return fmt.Errorf("%s printed no report: %s", s.script, out)
	}
	s.version, s.rounds = report.Version+", with "+server, append(s.rounds, report.Figures)
	return nil
}

// neutralEnvironment returns the environment without the settings of the compared systems, which could point them to other servers.
func neutralEnvironment() []string {
	return slices.DeleteFunc(os.Environ(), func(variable string) bool {
		return slices.ContainsFunc([]string{"ROWLOCK_", "RESTATE_", "DBOS_", "OTEL_", "PG"}, func(prefix string) bool {
			return strings.HasPrefix(variable, prefix)
		})
	})
}

// stepsTable compares the first system with the better of the others in each row.
func stepsTable(systems []*stepSystem) string {
	var b strings.Builder
	b.WriteString("\n| |")
	for _, s := range systems {
		fmt.Fprintf(&b, " %s |", s.name)
	}
	fmt.Fprintf(&b, " ratio |\n|---|%s\n", strings.Repeat("---:|", len(systems)+1))
	rows := []struct {
		title, format string
		value         func(stepFigures) float64
		best          func([]float64) float64
	}{
		{fmt.Sprintf("runs per second, %d callers", stepsCallers), "%.0f", func(f stepFigures) float64 { return f.Rate }, slices.Max[[]float64]},
		{"median latency, one caller", "%.1f ms", func(f stepFigures) float64 { return f.Latency }, slices.Min[[]float64]},
	}
	for _, row := range rows {
		for i, count := range stepCounts {
			fmt.Fprintf(&b, "| %d steps: %s |", count, row.title)
			medians := make([]float64, len(systems))
			for j, s := range systems {
				var values []float64
				for _, round := range s.rounds {
					values = append(values, row.value(round[i]))
				}
				medians[j], _ = median(values)
				fmt.Fprintf(&b, " "+row.format+" |", medians[j])
			}
			fmt.Fprintf(&b, " %.2f |\n", medians[0]/row.best(medians[1:]))
		}
	}
	return b.String()
}
