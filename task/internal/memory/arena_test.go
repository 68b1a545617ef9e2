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
