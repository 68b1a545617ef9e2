package render

import (
	"fmt"
	"io"
	"maps"
	"slices"
)

// TaskWarnings prints each warning with the number of tasks that it concerns.
func TaskWarnings(w io.Writer, counts map[string]int) {
	for _, warning := range slices.Sorted(maps.Keys(counts)) {
		fmt.Fprintf(w, "rowlock: warning: %s: %s\n", Count(counts[warning], "task"), warning)
	}
}
