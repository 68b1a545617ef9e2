package container

import (
	"math/rand/v2"
	"testing"
)

// TestSeriesMatchesSlice compares a series with a slice while it grows and shrinks across chunk boundaries.
func TestSeriesMatchesSlice(t *testing.T) {
	var l Series[int]
	var want []int
	r := rand.New(rand.NewPCG(1, 2))
	for round := range 40 {
		for range r.IntN(3 * seriesChunk) {
			l.Push(round)
			want = append(want, round)
		}
		for range min(len(want), r.IntN(3*seriesChunk)) {
			l.Shift()
			want = want[1:]
		}
		for range min(len(want), r.IntN(2*seriesChunk)) {
			last := len(want) - 1
			if v := l.Pop(); v != want[last] {
				t.Fatalf("the last item is %d, not %d", v, want[last])
			}
			want = want[:last]
		}
		if l.Len() != len(want) {
			t.Fatalf("it has %d items, not %d", l.Len(), len(want))
		}
		for i, v := range want {
			if *l.At(i) != v {
				t.Fatalf("item %d is %d, not %d", i, *l.At(i), v)
			}
		}
	}
}
