//go:build system

package runbook

import "testing"

// TestGuideScript checks that a guide's script contains its setups and shell blocks, and nothing else.
func TestGuideScript(t *testing.T) {
	const fence = "```"
	got, err := script("# Title\n<!-- setup: A=1 -->\n<!-- setup:\nB=2\n-->\n<!-- with: 0001=A -->\n" + fence + "sh\nget 0001 # why\n" + fence + "\n" +
		fence + "go\nx := 0001\n" + fence + "\n<!-- not executed: it would end the test -->\n" + fence + "sh\nexit 1\n" + fence + "\n" +
		fence + "sh\nlast\n" + fence + "\nEnd.")
	want := "\nA=1 \n\nB=2\n\n\n\nget $A # why\n\n\n\n\n\n\n\n\n\nlast\n\n"
	if err != nil || got != want {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
	for _, bad := range []string{fence + "sh\nls", "<!-- setup:\nls", "<!-- with: 0001 -->\n"} {
		if got, err := script(bad); err == nil {
			t.Errorf("%q was accepted as %q", bad, got)
		}
	}
}
