package container

import "maps"

// MinShrunk is the number of items up to which a map or slice is too small to be worth shrinking.
const MinShrunk = 64

// Shrinker frees the memory that maps, slices and tables keep after their items are removed. It works
// in rounds of steps. Each step visits all containers, and shrinks at most one. The zero value is
// ready for use.
//
// A Go map never shrinks and does not report its capacity, so a Shrinker remembers the sizes that it
// has seen.
type Shrinker struct {
	spent bool
	sizes map[any]*mapSizes // by the address of the map's variable
}

// mapSizes has the largest sizes that a map was seen to have.
type mapSizes struct {
	ever    int  // since it was last copied
	round   int  // since the last round ended
	visited bool // since the last round ended
}

// Observe calls visit only to note the sizes of the maps.
func (s *Shrinker) Observe(visit func(*Shrinker)) {
	s.spent = true
	visit(s)
}

// Step calls visit, which must pass every container to the Shrinker. It reports whether the round
// has ended, because nothing was left to shrink.
func (s *Shrinker) Step(visit func(*Shrinker)) (done bool) {
	s.spent = false
	visit(s)
	if s.spent {
		return false
	}

	for address, sizes := range s.sizes {
		if !sizes.visited { // the map belonged to a record that is gone
			delete(s.sizes, address)
		}
		sizes.round = 0
		sizes.visited = false
	}
	return true
}

// Spent reports whether the current step has done its work, so that nothing more may be shrunk.
func (s *Shrinker) Spent() bool { return s.spent }

// Spend records that the current step has done its work.
func (s *Shrinker) Spend() { s.spent = true }

// ShrinkMap replaces a map with a copy if it has stayed below a quarter of its largest size since the
// last round. A map that is filled and emptied all the time therefore keeps its memory.
func ShrinkMap[M ~map[K]V, K comparable, V any](s *Shrinker, m *M) {
	sizes := s.note(m, len(*m))
	if s.spent || sizes == nil || sizes.round >= sizes.ever/4 {
		return
	}

	smaller := make(M, len(*m))
	maps.Copy(smaller, *m) // maps.Clone would keep the capacity
	*m = smaller
	delete(s.sizes, m)
	s.spent = true
}

// note records the size of a map. It returns nil if the map has always been small.
func (s *Shrinker) note(address any, size int) *mapSizes {
	sizes := s.sizes[address]
	if sizes == nil {
		if size <= MinShrunk {
			return nil
		}
		if s.sizes == nil {
			s.sizes = map[any]*mapSizes{}
		}
		sizes = &mapSizes{}
		s.sizes[address] = sizes
	}

	sizes.ever = max(sizes.ever, size)
	sizes.round = max(sizes.round, size)
	sizes.visited = true
	return sizes
}

// ShrinkSlice replaces a slice with a copy if it uses less than a quarter of its capacity.
func ShrinkSlice[S ~[]T, T any](s *Shrinker, list *S) {
	if s.spent || cap(*list) <= MinShrunk || len(*list) >= cap(*list)/4 {
		return
	}
	*list = append(S(nil), *list...)
	s.spent = true
}
