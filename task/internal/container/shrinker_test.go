package container

import (
	"reflect"
	"testing"
)

func TestOnlyAMapThatStaysSmallIsCopied(t *testing.T) {
	var s Shrinker
	table := map[int]int{}
	visit := func(s *Shrinker) { ShrinkMap(s, &table) }
	isCopied := func() bool {
		before := reflect.ValueOf(table).UnsafePointer()
		for !s.Step(visit) {
		}
		return reflect.ValueOf(table).UnsafePointer() != before
	}

	for range 3 {
		for i := range 1000 {
			table[i] = i
		}
		s.Observe(visit)
		clear(table)
		if isCopied() {
			t.Fatal("a map that is filled in every round was copied")
		}
	}

	table[1] = 2
	if !isCopied() || table[1] != 2 {
		t.Errorf("got %v, want a copy of the map", table)
	}
	if isCopied() {
		t.Error("the map was copied again")
	}
}
