//go:build system

package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/bench/internal/page"
	"github.com/rowlock/rowlock/internal/test/process"
)

func TestFeatureRowJudgesGrowthAndComparesItems(t *testing.T) {
	const ms = time.Millisecond
	inGo := featureRow{feature: feature{name: "steps", size: 100}, grown: cpuCost{30 * ms, 70 * ms}}
	for _, c := range []struct {
		client time.Duration
		inGo   featureRow
		want   string
	}{
		{89 * ms, inGo, "| `steps` | cli | 10 → 100 | 4.0 → 89 | 1.0 → 10 | 19.8 | 9.9 |\n"},
		{91 * ms, inGo, "| 20.2 **missed** | 10.1 |\n"},
		{89 * ms, featureRow{}, "| 19.8 | – |\n"},
	} {
		row := featureRow{feature{name: "steps", size: 10}, "cli", cpuCost{4 * ms, 1 * ms}, cpuCost{c.client, 10 * ms}}
		if got := row.markdown(c.inGo); !strings.HasSuffix(got, c.want) {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestFeaturePlanSelectsRows(t *testing.T) {
	for only, want := range map[string]string{
		"http":               "[http/go/1000 http/cli/1000]",
		"cli,imports,steps":  "[steps/cli/15 imports/cli/1000]",
		"imports,typescript": "have none",
		"steps,java":         `"java" is neither`,
	} {
		rows, err := (&featureCosts{only: only, size: 1}).plan()
		var names []string
		for _, r := range rows {
			names = append(names, fmt.Sprintf("%s/%s/%d", r.name, r.through, r.size))
		}
		if got := fmt.Sprint(names, err); !strings.Contains(got, want) {
			t.Errorf("-only %s: got %s, want %s", only, got, want)
		}
	}
}

func TestPagesHaveEveryFeature(t *testing.T) {
	method, err := os.ReadFile("../METHOD.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range features {
		if !strings.Contains(string(method), " `"+f.name+"`") {
			t.Errorf("METHOD.md lacks %s", f.name)
		}
	}
	if err := page.Check("../README.md", "features"); err != nil {
		t.Error(err)
	}
}

// TestFeaturesRun runs the rows that need neither PostgreSQL nor another SDK. `make moving-test` runs all.
func TestFeaturesRun(t *testing.T) {
	t.Parallel()
	binary, err := process.Build(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	c := &featureCosts{workspace: workspace{binary: binary, dir: t.TempDir()}, only: "go,cli,rest", size: 1, root: "../.."}
	rows, err := c.plan()
	if err != nil {
		t.Fatal(err)
	}
	s, err := c.startServer(t.Context(), "features")
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()
	measure := func(row featureRow) error {
		rig, err := c.newRig(t.Context(), s, row)
		if err != nil {
			return err
		}
		defer rig.close()
		_, err = rig.measure(t.Context(), 3)
		return err
	}
	for _, row := range rows {
		if row.database {
			continue
		}
		if err := measure(row); err != nil {
			t.Errorf("%s through %s: %v", row.name, row.through, err)
		}
	}

	losing := feature{name: "lists", prepare: func(r *featureRig, ctx context.Context, run *featureRun) error {
		return r.fill(ctx, &featureRun{size: run.size - 1, queue: run.queue})
	}}
	if err := measure(featureRow{feature: losing, through: "go"}); err == nil || !strings.Contains(err.Error(), "the sum is 3, want 6") {
		t.Errorf("got %v for a lost task", err)
	}
}
