package render

import (
	"fmt"
	"strings"
)

// Count formats a number with a noun, as in "1 task", "2 tasks" and "0 entries". The noun must be
// singular and have a regular plural. If it has several words, the last is pluralized, as in "2
// dead letters".
func Count[N int | int64 | uint32 | uint64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %s", n, plural(noun))
}

func plural(noun string) string {
	stem, y := strings.CutSuffix(noun, "y")
	switch {
	case y && !strings.HasSuffix(stem, "e") && !strings.HasSuffix(stem, "a"): // "entries", but "keys" and "days"
		return stem + "ies"
	case strings.HasSuffix(noun, "ch") || strings.HasSuffix(noun, "s"):
		return noun + "es"
	}
	return noun + "s"
}
