package render

import "testing"

// TestVerdictIsSpelledAsInTheAPI checks that a list shows the word that the documentation and JSON output use.
func TestVerdictIsSpelledAsInTheAPI(t *testing.T) {
	h := ScheduleHealth{Health: Health{Verdict: "no_worker"}}
	if got := h.short(); got != "no_worker" {
		t.Errorf("got %q, want no_worker", got)
	}
}
