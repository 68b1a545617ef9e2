package server

import "testing"

func TestProcessors(t *testing.T) {
	for _, c := range []struct{ cores, current, want int }{{1, 1, 2}, {2, 2, 4}, {3, 3, 4}, {4, 4, 4}, {16, 16, 16}, {64, 2, 2}, {2, 4, 4}} {
		if got := processorsFor(c.cores, c.current); got != c.want {
			t.Errorf("%d cores and %d processors: got %d, want %d", c.cores, c.current, got, c.want)
		}
	}
}
