package render

import (
	"testing"
	"time"
)

// TestExplanationText checks that each reason gets one sentence, and that a time in its message is not repeated.
func TestExplanationText(t *testing.T) {
	until := time.Date(2030, 1, 31, 8, 0, 0, 0, time.UTC)
	delayed := Reason{Message: "is retried at 2030-01-31 08:00:00 UTC; the last error was: no", Until: &until}
	for want, reasons := range map[string][]Reason{
		"Task T is retried at 2030-01-31 08:00:00 UTC (in 1h0m); the last error was: no.\n": {delayed},
		"Task T waits for its rate, until 2030-01-31T08:00:00Z (in 1h0m).\n":                {{Message: "waits for its rate", Until: &until}},
		"Task T is late.\nIt is also waiting.\n":                                            {{Message: "is late"}, {Message: "is waiting"}},
		"Task T waits because it is late.\nIt also waits for its turn.\n":                   {{Message: "waits because it is late"}, {Message: "waits for its turn"}},
	} {
		if got := (Explanation{ID: "T", Reasons: reasons}).Text(until.Add(-time.Hour)); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
