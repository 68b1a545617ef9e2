package cron_test

import (
	"testing"
	"time"

	"github.com/rowlock/rowlock/task/cron"
)

func TestLongestGap(t *testing.T) {
	const day = 24 * time.Hour
	for line, want := range map[string]time.Duration{
		"* * * * *":          time.Minute,
		"*/7 * * * *":        7 * time.Minute,
		"0 1,23 * * *":       22 * time.Hour,
		"0 9-17 * * *":       16 * time.Hour,
		"0 9-17 * * mon-fri": 2*day + 16*time.Hour,
		"@daily":             day,
		"@monthly":           31 * day,
		"0 0 31 * *":         61 * day,
		"0 0 13 * fri":       7 * day,
		"0 0 29 2 *":         (4*365 + 1) * day,
		"*/30 * * jan-nov *": 31*day + 30*time.Minute,
		"@every 7h":          7 * time.Hour,
	} {
		if got, err := cron.LongestGap(line); got != want || err != nil {
			t.Errorf("%s: got %v and %v, want %v", line, got, err, want)
		}
	}
}
