//go:build system

package release

import (
	"os/exec"
	"regexp"
	"testing"
)

// TestSteps checks that a failure of any step fails a run, and what the run prints at its end.
func TestSteps(t *testing.T) {
	const functions = `fails() { echo before; echo '--- FAIL: TestX'; false; }; complains() { echo complaint; false; }; . .ci/steps; `
	for _, c := range []struct {
		steps  string
		passes bool
		want   string
	}{
		{"alongside step true; step echo", true, `wall +CPU.*\n( +\d+ +\d+ +\d+  ok +(true|echo)\n){2}.* ok +all 2 steps\n$`},
		{"step fails; step true", false, `(?s)== true\n== first failure of fails\n--- FAIL: TestX\n.*FAILED  fails\n.*FAILED  all 2 steps\n$`},
		{"alongside step complains; step true", false, `(?s)== first failure of complains\n.*FAILED  complains\n`},
		{"both() { once step ls -d .ci/; once step true; }; alongside both; both", true, ` ok +all 2 steps\n$`},
		{"true", false, `all 0 steps`},
	} {
		command := exec.CommandContext(t.Context(), "bash", "-uo", "pipefail", "-c", functions+c.steps+"; finish")
		command.Dir = root
		out, err := command.CombinedOutput()
		if (err == nil) != c.passes || !regexp.MustCompile(c.want).Match(out) {
			t.Errorf("%s: got error %v and output\n%s\nwant success %t and a match of %s", c.steps, err, out, c.passes, c.want)
		}
	}
}
