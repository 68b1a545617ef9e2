//go:build system

package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/internal/test/suite"
)

func TestScalingRowJudgesMedians(t *testing.T) {
	before := []cost{{50, 1, 4}, {500, 9, 900}, {40, 1, 4}}
	for _, c := range []struct {
		kind  taskKind
		after cost
		want  string
	}{
		{delayed, cost{60, 2, 5}, "| 100 → 1000 workers | delayed | 50 → 60 µs | 1.20 | 1.00 → 2.00 | 4 → 5 |\n"},
		{delayed, cost{61, 1, 4}, "| 1.22 **missed** | 1.00 → 1.00 | 4 → 4 |\n"},
		{retried, cost{50, 1, 6}, "| 4 → 6 **missed** |\n"},
		{tick, cost{0, 0, 3}, "| tick | – | – | – | 4 → 3 |\n"},
	} {
		if got := (scalingRow{before, {c.after}}).markdown(dimensions[0], c.kind); !strings.Contains(got, c.want) {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
}

func TestScalingPlanSelectsRows(t *testing.T) {
	for only, want := range map[string]string{
		"quotas,workers":      "[workers[immediate delayed retried tick] quotas[immediate delayed retried]]",
		"tick,queues,delayed": "[queues[delayed tick]]",
		"workers,urgent":      `"urgent" is neither`,
	} {
		groups, err := (&scaling{only: only, length: 1, rate: 1, size: 1, rounds: 1}).plan()
		var rows []string
		for _, g := range groups {
			rows = append(rows, g.dimension.name+fmt.Sprint(g.kinds))
		}
		if got := fmt.Sprint(rows, err); !strings.Contains(got, want) {
			t.Errorf("-only %s: got %s, want %s", only, got, want)
		}
	}
}

// TestScalingMeasuresEachDimension runs a tiny measurement of each dimension against a real server.
func TestScalingMeasuresEachDimension(t *testing.T) {
	t.Parallel()
	binary, err := process.Build(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	kinds := []taskKind{delayed, retried, immediate, immediate, immediate}
	for i, d := range dimensions {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			g := scalingGroup{d, []taskKind{kinds[i]}}
			if suite.Long() {
				g.kinds = taskKinds
			}
			c := &scaling{workspace: workspace{binary: binary, dir: t.TempDir()}, length: 50 * time.Millisecond, rate: 200}
			costs, err := c.measureServer(t.Context(), g, 3)
			if err != nil {
				t.Fatal(err)
			}
			for i, got := range costs {
				if got.lone < 1 || g.kinds[i] != tick && (got.micros <= 0 || got.commands <= 0) {
					t.Errorf("%s: got %+v, want positive costs", g.kinds[i], got)
				}
			}
		})
	}
}
