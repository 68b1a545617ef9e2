package container

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

// TestPoolAndTableKeepTheirValues grows and shrinks both at random, and compares them with maps.
func TestPoolAndTableKeepTheirValues(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	pool := NewPool[int]()
	table := NewNumbered[int]()
	inPool := map[uint32]int{}
	inTable := map[uint32]int{}
	var shrinker Shrinker

	for round := range 8 {
		for range random.IntN(70*PageSize) >> (round % 4 * 2) {
			value := 1 + random.Int()
			slot, stored := pool.Alloc()
			number := table.Add(value)
			if *stored != 0 || inPool[slot] != 0 || inTable[number] != 0 || slot == 0 || number == 0 {
				t.Fatalf("slot %d or number %d is in use", slot, number)
			}
			*stored = value
			inPool[slot] = value
			inTable[number] = value
		}

		keepOneIn := 1 + random.IntN(100)
		for _, slot := range slices.Sorted(maps.Keys(inPool)) {
			if random.IntN(keepOneIn) > 0 {
				pool.Release(slot)
				delete(inPool, slot)
			}
		}
		for _, number := range slices.Sorted(maps.Keys(inTable)) {
			if random.IntN(keepOneIn) > 0 {
				table.Drop(number)
				delete(inTable, number)
			}
		}

		for _, slot := range slices.Sorted(maps.Keys(inPool)) {
			if pool.IsSparse(slot) {
				inPool[pool.Move(slot)] = inPool[slot]
				delete(inPool, slot)
			}
		}
		if free := pool.Trim(); free > len(inPool)/3+PageSize {
			t.Fatalf("%d values keep %d free slots", len(inPool), free)
		}
		for !shrinker.Step(table.Shrink) {
		}
		stored := 0
		for _, n := range table.stored {
			stored += int(n)
		}
		if stored > 2*len(inTable)+PageSize {
			t.Fatalf("%d values keep the memory of %d", len(inTable), stored)
		}

		for slot := range pool.Top() {
			if *pool.At(slot) != inPool[slot] {
				t.Fatalf("slot %d has %d, want %d", slot, *pool.At(slot), inPool[slot])
			}
		}
		for number := range uint32(table.Top()) {
			if table.Get(number) != inTable[number] {
				t.Fatalf("number %d has %d, want %d", number, table.Get(number), inTable[number])
			}
		}
	}
}
