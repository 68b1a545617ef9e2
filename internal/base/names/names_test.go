package names

import (
	"regexp"
	"testing"

	"pgregory.net/rapid"
)

func TestValidAgreesWithItsPattern(t *testing.T) {
	pattern := regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,3}$`)
	rapid.Check(t, func(t *rapid.T) {
		name := rapid.StringOfN(rapid.RuneFrom([]rune("azAZ09._-`{@[/:* \né")), 0, 5, -1).Draw(t, "name")
		if got, want := Valid(name, 4), pattern.MatchString(name); got != want {
			t.Fatalf("Valid(%q, 4) = %v, want %v", name, got, want)
		}
	})
}
