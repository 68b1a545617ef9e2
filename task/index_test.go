package task

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// TestIndexMatchesList compares the index with a plain list under sequential and out-of-order insertions and random removals. Most IDs have
// a page of their own, so that blocks fill up, split and merge.
func TestIndexMatchesList(t *testing.T) {
	for seed := range uint64(3) {
		r := rand.New(rand.NewPCG(seed, 1))
		var x index
		at := map[ID]slot{}
		next := ID(1)
		put := func(id ID) {
			if at[id] == 0 {
				at[id] = slot(id)%1000 + 1
				x.put(id, at[id])
			}
		}
		for round := range 9 {
			for range 3000 {
				next += ID(1 + r.IntN(pageSize*2))
				put(next)
			}
			for range r.IntN(2000) {
				put(1 + ID(r.Uint64N(uint64(next))))
			}
			ids := sorted(at)
			from := r.IntN(len(ids))
			keep := r.IntN(50)
			for i, id := range ids {
				if round%3 != 0 && i >= from || r.IntN(50) >= keep {
					x.remove(id)
					delete(at, id)
				}
			}
			same(t, &x, at, ID(r.Uint64N(uint64(next))), ID(r.Uint64N(uint64(next))))
		}
		for id := range at {
			x.remove(id)
			delete(at, id)
		}
		same(t, &x, at, 0, 0)
		if len(x.blocks) > 1 {
			t.Errorf("%d blocks remain in an empty index", len(x.blocks))
		}
	}
}

func sorted(at map[ID]slot) []ID {
	var ids []ID
	for id := range at {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return ids
}

func same(t *testing.T, x *index, at map[ID]slot, above, below ID) {
	t.Helper()
	ids := sorted(at)
	var all []slot
	for _, id := range ids {
		if x.get(id) != at[id] {
			t.Fatalf("task %d is at %d, not %d", id, x.get(id), at[id])
		}
		all = append(all, at[id])
	}
	if at[below] == 0 && x.get(below) != 0 {
		t.Fatalf("task %d isn't there", below)
	}
	var got []slot
	x.after(0, func(s slot) bool { got = append(got, s); return true })
	if !slices.Equal(got, all) {
		t.Fatalf("the index lists %d tasks, and there are %d", len(got), len(all))
	}
	within := slices.DeleteFunc(slices.Clone(ids), func(id ID) bool { return id <= above || below != 0 && id >= below })
	for _, backwards := range []bool{false, true} {
		var found []ID
		if !x.between(above, below, backwards, func(id ID, _ slot) bool { found = append(found, id); return true }) {
			t.Fatal("between did not reach the end")
		}
		if backwards {
			slices.Reverse(found)
		}
		if !slices.Equal(found, within) {
			t.Fatalf("between %d and %d, backwards %t: %d tasks, not %d", above, below, backwards, len(found), len(within))
		}
	}
}
