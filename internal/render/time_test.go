package render

import (
	"testing"
	"time"
)

func TestSecondsFormatsAsTyped(t *testing.T) {
	for want, d := range map[string]time.Duration{
		"": 0, "500ms": 500 * time.Millisecond, "1.5s": 1500 * time.Millisecond, "10s": 10 * time.Second, "1m": time.Minute, "1m30s": 90 * time.Second,
		"20m": 20 * time.Minute, "1h": time.Hour, "1h0m5s": time.Hour + 5*time.Second, "10h10m": 610 * time.Minute, "14d": 14 * 24 * time.Hour, "1d12h30m": 36*time.Hour + 30*time.Minute,
	} {
		if got := seconds(d.Seconds()); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}

func TestClockBeyondTheRangeOfDuration(t *testing.T) {
	now := time.Date(2026, 1, 31, 8, 0, 0, 0, time.UTC)
	if got := Clock(new(now.AddDate(2000, 0, 0)), now); got != "4026-01-31T08:00:00Z (in over 292 years)" {
		t.Error(got)
	}
}
