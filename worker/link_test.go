package worker

import (
	"slices"
	"testing"
)

// TestReconnectLoggingBacksOff checks that a long outage does not flood the log.
func TestReconnectLoggingBacksOff(t *testing.T) {
	var told []int
	for attempt := range 200 {
		if shouldLogAttempt(attempt) {
			told = append(told, attempt)
		}
	}
	if want := []int{0, 1, 2, 4, 8, 16, 32, 64, 128, 192}; !slices.Equal(told, want) {
		t.Errorf("logged the attempts %v, want %v", told, want)
	}
}
