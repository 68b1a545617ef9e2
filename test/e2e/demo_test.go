//go:build system

package e2e

import (
	"context"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/internal/test/process"
)

// TestDemo runs the demo with one server, and then with three servers whose leader is killed during the job.
func TestDemo(t *testing.T) {
	demo, err := process.BuildTool(t.Context(), t.TempDir(), "./test/demo")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 4*waitTimeout)
	defer cancel()
	for _, c := range []struct{ members, most, says string }{
		{"1", "20", "What to look at next:"},
		{"3", "100", "The failover took "},
	} {
		code, stdout, stderr, err := process.Run(ctx, demo, process.Options{Args: []string{"-rowlock", binary, "-members", c.members, "-max", c.most}})
		if err != nil || code != 0 || !strings.Contains(stdout, c.says) {
			t.Errorf("%s members: exit code %d, error %v, stdout:\n%s\nstderr:\n%s", c.members, code, err, stdout, stderr)
		}
	}
}
