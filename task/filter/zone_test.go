package filter

import (
	"testing"
	"time"

	"github.com/rowlock/rowlock/task"
)

// TestZonesInFilters uses a rule of 2026, which the host's files may lack: Vancouver stays at UTC-7 in winter.
func TestZonesInFilters(t *testing.T) {
	newYear := &task.Task{FinishedAt: time.Date(2031, 1, 1, 7, 30, 15, 0, time.UTC).UnixMicro()}
	for text, want := range map[string]bool{
		`finished_at.getHours("America/Vancouver") == 0`:       true,
		`finished_at.getFullYear("America/Vancouver") == 2031`: true,
		`finished_at.getMonth("America/Vancouver") == 0`:       true,
		`finished_at.getDate("America/Vancouver") == 1`:        true,
		`finished_at.getDayOfMonth("America/Vancouver") == 0`:  true,
		`finished_at.getDayOfYear("America/Vancouver") == 0`:   true,
		`finished_at.getDayOfWeek("America/Vancouver") == 3`:   true,
		`dyn(finished_at).getHours("America/Vancouver") == 0`:  true,
		`finished_at.getMinutes("Asia/Kathmandu") == 15`:       true,
		`finished_at.getSeconds("Asia/Tokyo") == 15`:           true,
		`finished_at.getHours("-08:00") == 23`:                 true,
		`finished_at.getHours() == 7`:                          true,
		`finished_at.getHours("Mars/Base") >= 0`:               false,
		`finished_at.getHours(dyn(5)) >= 0`:                    false,
	} {
		if got := selects(t, text, newYear); got != want {
			t.Errorf("%s: got %v, want %v", text, got, want)
		}
	}
}
