package main

import (
	"strings"
	"testing"
)

func TestStepsTableComparesWithTheBetterPeer(t *testing.T) {
	got := stepsTable([]*stepSystem{
		{name: "A", rounds: [][]stepFigures{{{900, 9}, {300, 6}}, {{100, 1}, {300, 6}}, {{800, 2}, {300, 6}}}},
		{name: "B", rounds: [][]stepFigures{{{400, 8}, {50, 12}}}},
		{name: "C", rounds: [][]stepFigures{{{200, 4}, {100, 24}}}},
	})
	for _, want := range []string{
		"| 3 steps: runs per second, 64 callers | 800 | 400 | 200 | 2.00 |",
		"| 10 steps: runs per second, 64 callers | 300 | 50 | 100 | 3.00 |",
		"| 3 steps: median latency, one caller | 2.0 ms | 8.0 ms | 4.0 ms | 0.50 |",
		"| 10 steps: median latency, one caller | 6.0 ms | 12.0 ms | 24.0 ms | 0.50 |",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the table lacks %q:\n%s", want, got)
		}
	}
}
