package memory

import (
	"math/rand/v2"
	"slices"
	"testing"
)

type ID uint64

// TestIndexMatchesList compares the index with a plain list under sequential and out-of-order insertions and random removals. Most IDs have
// a page of their own, so that blocks fill up, split and merge.
func TestIndexMatchesList(t *testing.T) {
	for seed := range uint64(3) {
		r := rand.New(rand.NewPCG(seed, 1))
		var x Index[ID]
		at := map[ID]uint32{}
		next := ID(1)
		put := func(id ID) {
			if at[id] == 0 {
				at[id] = uint32(id)%1000 + 1
				x.Put(id, at[id])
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
					x.Remove(id)
					delete(at, id)
				}
			}
			same(t, &x, at, ID(r.Uint64N(uint64(next))), ID(r.Uint64N(uint64(next))))
		}
		for id := range at {
			x.Remove(id)
			delete(at, id)
		}
		same(t, &x, at, 0, 0)
		if len(x.blocks) > 1 {
			t.Errorf("%d blocks remain in an empty index", len(x.blocks))
		}
	}
}

func sorted(at map[ID]uint32) []ID {
	var ids []ID
	for id := range at {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return ids
}

func same(t *testing.T, x *Index[ID], at map[ID]uint32, above, below ID) {
	t.Helper()
	if err := x.Check(); err != nil {
		t.Fatal(err)
	}
	ids := sorted(at)
	var all []uint32
	for _, id := range ids {
		if x.Get(id) != at[id] {
			t.Fatalf("task %d is at %d, not %d", id, x.Get(id), at[id])
		}
		all = append(all, at[id])
	}
	if at[below] == 0 && x.Get(below) != 0 {
		t.Fatalf("task %d isn't there", below)
	}
	var got []uint32
	x.After(0, func(s uint32) bool { got = append(got, s); return true })
	if !slices.Equal(got, all) {
		t.Fatalf("the index lists %d tasks, and there are %d", len(got), len(all))
	}
	within := slices.DeleteFunc(slices.Clone(ids), func(id ID) bool { return id <= above || below != 0 && id >= below })
	for _, backwards := range []bool{false, true} {
		var found []ID
		if !x.Between(above, below, backwards, func(id ID, _ uint32) bool { found = append(found, id); return true }) {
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

func TestCheckFindsABrokenIndex(t *testing.T) {
	for name, damage := range map[string]func(*Index[ID]){
		"a lost task":        func(x *Index[ID]) { x.blocks[0].pages[0].slots[1] = 0 },
		"pages out of order": func(x *Index[ID]) { x.blocks[0].bases[1] = 0 },
		"a wrong first page": func(x *Index[ID]) { x.firsts[0]++ },
		"empty pages":        func(x *Index[ID]) { x.blocks[0].empty++ },
	} {
		var x Index[ID]
		x.Put(1, 7)
		x.Put(1+pageSize, 8)
		damage(&x)
		if x.Check() == nil {
			t.Errorf("%s: not found", name)
		}
	}
}
