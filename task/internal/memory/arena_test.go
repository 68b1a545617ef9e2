package memory

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestArenaKeepsValuesApart(t *testing.T) {
	type stored struct {
		ref   Ref
		value []byte
	}
	r := rand.New(rand.NewPCG(1, 2))
	var arena Arena
	var all []stored
	for i := range 5000 {
		if len(all) == 0 || r.IntN(5) < 3 {
			value := bytes.Repeat([]byte{byte(i)}, 1+r.IntN(1<<r.IntN(15)))
			all = append(all, stored{arena.Put(value), value})
			continue
		}
		released := r.IntN(len(all))
		arena.Release(all[released].ref)
		all = slices.Delete(all, released, released+1)
	}

	for _, s := range all {
		if !bytes.Equal(arena.Get(s.ref, len(s.value)), s.value) {
			t.Fatalf("a value of %d bytes was overwritten", len(s.value))
		}
		if size := s.ref.Size(); size < len(s.value) || size != SizeFor(len(s.value)) {
			t.Fatalf("a value of %d bytes has an item of %d", len(s.value), size)
		}
	}
}

// TestCompactFreesSparseBlocks keeps a random share of the items of each size.
func TestCompactFreesSparseBlocks(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	var arena Arena
	var refs []Ref
	var values [][]byte
	for _, size := range []int{100, 700, 3000, 20_000, 100_000} {
		var all []Ref
		for i := range 2_000_000 / size {
			all = append(all, arena.Put(bytes.Repeat([]byte{byte(i)}, size)))
		}
		keepOneIn := 2 + r.IntN(40)
		for i, ref := range all {
			if r.IntN(keepOneIn) > 0 {
				arena.Release(ref)
				continue
			}
			refs = append(refs, ref)
			values = append(values, bytes.Repeat([]byte{byte(i)}, size))
		}
	}

	before := arena.Usage()
	for i := range refs {
		arena.Compact(&refs[i])
	}
	arena.Trim()
	after := arena.Usage()
	if before.Waste < before.Used || after.Waste > after.Used/3 || after.Items != len(refs) {
		t.Errorf("%d items: got %+v after %+v", len(refs), after, before)
	}
	for i, ref := range refs {
		if !bytes.Equal(arena.Get(ref, len(values[i])), values[i]) {
			t.Fatalf("a value of %d bytes has changed", len(values[i]))
		}
	}
}
