//go:build system

package main

import (
	"strings"
	"testing"

	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/internal/test/suite"
)

func TestFleetRowJudgesTargetAndGrowth(t *testing.T) {
	for _, c := range []struct {
		figure      fleetFigure
		usual, wide float64
		want        string
	}{
		{fleetFigure{"f", 0.5, true}, 0.031, 0.25, "| `s` | f | 0.031 | 0.25 | 8.1 | 0.5 |\n"},
		{fleetFigure{"f", 0.5, true}, 0.1, 0.6, "| 6.0 | 0.5 **missed** |"},
		{fleetFigure{"f", 0.5, true}, 0.01, 0.4, "| 40.0 **missed** | 0.5 |"},
		{fleetFigure{"f", 260, false}, 2, 207.4, "| 2 | 207 | – | 260 |\n"},
		{fleetFigure{"f", 0, false}, 1, 50, "| 50 | – | – |\n"},
	} {
		if got := c.figure.row("s", c.usual, c.wide); !strings.Contains(got, c.want) {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
}

// TestFleetMeasuresEachScenario runs a tiny fleet against a real server. Most scenarios wait for
// many seconds, so they run only in the long suite.
func TestFleetMeasuresEachScenario(t *testing.T) {
	t.Parallel()
	binary, err := process.Build(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for _, scenario := range fleetScenarios {
		if scenario.name != "queues" && !suite.Long() {
			continue
		}
		t.Run(scenario.name, func(t *testing.T) {
			t.Parallel()
			c := &fleet{workspace: workspace{binary: binary, dir: t.TempDir()}}
			values, err := c.measure(t.Context(), scenario, 20)
			if err != nil || len(values) != len(scenario.figures) || values[0] <= 0 {
				t.Errorf("got %v and %v, want %d figures", values, err, len(scenario.figures))
			}
		})
	}
}
