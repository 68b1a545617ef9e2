//go:build system

package e2e

import (
	"context"
	"testing"

	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/internal/test/suite"
)

// TestChaos runs a few steps of `make chaos`: a kill -9 and a restore into the cluster under load. The long variant also checks one
// history of `make prove`.
func TestChaos(t *testing.T) {
	chaos, err := process.BuildTool(t.Context(), t.TempDir(), "./test/chaos/run")
	if err != nil {
		t.Fatal(err)
	}
	runs := [][]string{{"-plan", "kill,restore,audit"}}
	if suite.Long() {
		runs = append(runs, []string{"-single", "-for", "20s"})
	}
	for _, flags := range runs {
		ctx, cancel := context.WithTimeout(t.Context(), 4*waitTimeout) // longer than the program's own timeouts
		code, stdout, stderr, err := process.Run(ctx, chaos, process.Options{Args: append([]string{"-rowlock", binary, "-dir", t.TempDir(), "-seed", "1"}, flags...)})
		cancel()
		if err != nil || code != 0 {
			t.Errorf("%v: exit code %d, error %v, stdout:\n%s\nstderr:\n%s", flags, code, err, stdout, stderr)
		}
	}
}
