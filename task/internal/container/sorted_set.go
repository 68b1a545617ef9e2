package container

import (
	"iter"
	"slices"
)

// sortedChunk is the most items in a chunk of a sorted set. It bounds the items that a change moves.
const sortedChunk = 256

// Comparer is the constraint on the items of a sorted set. Compare orders an item's key against
// another key.
type Comparer[K any] interface{ Compare(key K) int }

// SortedSet holds items with distinct keys, in ascending order. The zero value is empty.
type SortedSet[K any, T Comparer[K]] struct {
	chunks [][]T // none is empty
	n      int
}

// Len returns the number of items.
func (s *SortedSet[K, T]) Len() int { return s.n }

// Last returns the item with the highest key. The set must not be empty.
func (s *SortedSet[K, T]) Last() T { return final(final(s.chunks)) }

// find returns the position that an item with the key has or would have. The set must not be empty.
func (s *SortedSet[K, T]) find(key K) (chunk, i int, found bool) {
	chunk, _ = slices.BinarySearchFunc(s.chunks[:len(s.chunks)-1], key, func(c []T, key K) int { return final(c).Compare(key) })
	i, found = slices.BinarySearchFunc(s.chunks[chunk], key, T.Compare)
	return chunk, i, found
}

// Get returns the item with the key, or the zero value.
func (s *SortedSet[K, T]) Get(key K) (item T) {
	if s.n == 0 {
		return item
	}
	if chunk, i, found := s.find(key); found {
		item = s.chunks[chunk][i]
	}
	return item
}

// Add inserts an item, whose key must not be in the set.
func (s *SortedSet[K, T]) Add(key K, item T) {
	s.n++
	if s.n == 1 {
		s.chunks = [][]T{{item}}
		return
	}
	chunk, i, _ := s.find(key)
	c := slices.Insert(s.chunks[chunk], i, item)
	s.chunks[chunk] = c
	if len(c) == sortedChunk {
		s.chunks = slices.Replace(s.chunks, chunk, chunk+1, slices.Clone(c[:sortedChunk/2]), slices.Clone(c[sortedChunk/2:]))
	}
}

// Remove deletes the item with the key, which must be in the set.
func (s *SortedSet[K, T]) Remove(key K) {
	chunk, i, _ := s.find(key)
	s.n--
	switch c := slices.Delete(s.chunks[chunk], i, i+1); {
	case len(c) == 0:
		s.chunks = slices.Delete(s.chunks, chunk, chunk+1)
	case len(c) < cap(c)/4: // chunks are never merged, so a sparse one must give up its memory
		s.chunks[chunk] = slices.Clone(c)
	default:
		s.chunks[chunk] = c
	}
}

// From yields the items whose keys are at least key, in order.
func (s *SortedSet[K, T]) From(key K) iter.Seq[T] {
	return func(yield func(T) bool) {
		if s.n == 0 {
			return
		}
		for chunk, i, _ := s.find(key); chunk < len(s.chunks); chunk, i = chunk+1, 0 {
			for _, item := range s.chunks[chunk][i:] {
				if !yield(item) {
					return
				}
			}
		}
	}
}

func final[T any](list []T) T { return list[len(list)-1] }
