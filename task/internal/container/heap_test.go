package container

import (
	"math/rand/v2"
	"slices"
	"testing"
)

type item struct{ key, place int }

func (a *item) Before(b *item) bool { return a.key < b.key }

type byKey struct{}

func (byKey) Less(a, b *item) bool           { return a.key < b.key }
func (byKey) SetPosition(v *item, place int) { v.place = place }

func TestHeapPopsInOrderAfterRebuild(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	var h Heap[item, *item]
	var want []int
	for range 1000 {
		key := r.IntN(300)
		h.Push(item{key: key})
		if key%3 != 0 {
			want = append(want, key)
		}
	}
	h = slices.DeleteFunc(h, func(v item) bool { return v.key%3 == 0 })
	h.Rebuild()

	var got []int
	for len(h) > 0 {
		got = append(got, h.Pop().key)
	}
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("popped %v, want %v", got, want)
	}
}

func TestIndexedHeapKeepsOrderAndPositions(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	var h IndexedHeap[*item, byKey]
	for range 3000 {
		switch action := r.IntN(4); {
		case action < 2 || len(h) == 0:
			h.Add(byKey{}, &item{key: r.IntN(300)})
		case action == 2:
			i := r.IntN(len(h))
			h[i].key = r.IntN(300)
			h.Fix(byKey{}, i)
		default:
			removed := h[r.IntN(len(h))]
			h.Remove(byKey{}, removed.place-1)
			if removed.place != 0 || slices.Contains(h, removed) {
				t.Fatalf("a removed item is at position %d", removed.place)
			}
		}
		for i, v := range h {
			if v.place != i+1 || v.key < h[(i-1)/Arity].key {
				t.Fatalf("item %d is misplaced: %+v", i, v)
			}
		}
	}
}
