package input

import (
	"slices"
	"strings"

	"github.com/agnivade/levenshtein"
)

// Nearest returns the name that given is probably a misspelling of, or "" if there is none. It
// allows about one edit per three letters, or reordered letters, up to three edits. Failing that,
// it returns a name that starts with given.
func Nearest(given string, names []string) string {
	letters := func(s string) string { return string(slices.Sorted(slices.Values([]byte(s)))) }
	best := ""
	distance := 4
	for _, name := range names {
		d := levenshtein.ComputeDistance(given, name)
		if d < distance && (d <= max(1, len(given)/3) || letters(given) == letters(name)) {
			best = name
			distance = d
		} else if best == "" && len(given) > 1 && strings.HasPrefix(name, given) {
			best = name
		}
	}
	return best
}
