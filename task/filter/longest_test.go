package filter

import (
	"strings"
	"testing"
)

// TestMaxTextIsTheExactLimit checks that a filter of MaxText bytes compiles, and that a longer one does not.
func TestMaxTextIsTheExactLimit(t *testing.T) {
	const frame = `queue == ""`
	longest := `queue == "` + strings.Repeat("x", MaxText-len(frame)) + `"`
	if _, err := Compile(longest); err != nil {
		t.Errorf("%d bytes: %v", len(longest), err)
	}
	if _, err := Compile(longest + " "); err == nil {
		t.Errorf("a filter of %d bytes compiled, want an error", len(longest)+1)
	}
	many := strings.TrimSuffix(strings.Repeat(`id == "0000000000001" || `, MaxText/25), " || ")
	if _, err := Compile(many); err != nil {
		t.Errorf("%d alternatives: %v", MaxText/25, err)
	}
}
