package chaos

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"

	"github.com/rowlock/rowlock/internal/base/excerpt"
)

// tally counts the actions of a run and the calls that failed.
type tally struct {
	mu       sync.Mutex // guards the fields below
	done     map[string]int
	failures map[string]int
}

func newTally() *tally { return &tally{done: map[string]int{}, failures: map[string]int{}} }

func (t *tally) add(what string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.done[what]++
}

// counts returns how often each action was performed.
func (t *tally) counts() map[string]int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.done)
}

// failed counts a load call that was refused or has an unknown outcome.
func (t *tally) failed(what string, err error) {
	text := excerpt.Marked(err.Error(), 80)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.failures[what+": "+text]++
}

// print writes the counts.
func (t *tally) print(w io.Writer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, what := range slices.Sorted(maps.Keys(t.done)) {
		fmt.Fprintf(w, "  %6d %s\n", t.done[what], what)
	}
	if len(t.failures) == 0 {
		return
	}
	fmt.Fprintln(w, "Calls of the load that weren't acknowledged, which is allowed:")
	list := slices.SortedFunc(maps.Keys(t.failures), func(a, b string) int { return t.failures[b] - t.failures[a] })
	for _, what := range list[:min(len(list), 8)] {
		fmt.Fprintf(w, "  %6d %s\n", t.failures[what], what)
	}
}
