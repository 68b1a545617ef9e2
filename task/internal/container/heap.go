package container

// Ordered is the constraint on the elements of a heap.
type Ordered[T any] interface {
	*T
	Before(other *T) bool
}

// Heap is a binary min-heap.
type Heap[T any, P Ordered[T]] []T

// Push adds an item.
func (h *Heap[T, P]) Push(v T) {
	s := append(*h, v)
	i := len(s) - 1
	for i > 0 && P(&v).Before(&s[(i-1)/2]) {
		s[i] = s[(i-1)/2]
		i = (i - 1) / 2
	}
	s[i] = v
	*h = s
}

// Pop removes and returns the least item. The heap must not be empty.
func (h *Heap[T, P]) Pop() T {
	s := *h
	top := s[0]
	v := s[len(s)-1]
	s = s[:len(s)-1]
	for i := 0; len(s) > 0; {
		c := 2*i + 1
		if c+1 < len(s) && P(&s[c+1]).Before(&s[c]) {
			c++
		}
		if c >= len(s) || !P(&s[c]).Before(&v) {
			s[i] = v
			break
		}
		s[i] = s[c]
		i = c
	}
	*h = s
	return top
}

// Rebuild restores the heap order after items were removed from the middle.
func (h Heap[T, P]) Rebuild() {
	for last := range h {
		for i := last; i > 0 && P(&h[i]).Before(&h[(i-1)/2]); i = (i - 1) / 2 {
			h[i], h[(i-1)/2] = h[(i-1)/2], h[i]
		}
	}
}

// HeapOrder orders the items of an indexed heap and records their positions, so that any item can
// be moved or removed.
type HeapOrder[T any] interface {
	Less(a, b T) bool
	SetPosition(v T, place int) // from 1; 0 when v leaves the heap
}

// Arity is the number of children per item of an indexed heap. Four keep siblings in one
// cache line.
const Arity = 4

// IndexedHeap is a heap whose items record their positions.
type IndexedHeap[T any, K HeapOrder[T]] []T

// Add adds an item.
func (h *IndexedHeap[T, K]) Add(k K, v T) {
	*h = append(*h, v)
	h.up(k, len(*h)-1)
}

// Remove removes the item at index i.
func (h *IndexedHeap[T, K]) Remove(k K, i int) {
	s := *h
	last := len(s) - 1
	moved := s[last]
	k.SetPosition(s[i], 0)
	clear(s[last:]) // the array must not keep the item alive
	*h = s[:last]
	if i < last {
		s[i] = moved
		h.Fix(k, i)
	}
}

// Fix restores the heap order after the item at index i has changed.
func (h IndexedHeap[T, K]) Fix(k K, i int) {
	if !h.up(k, i) {
		h.down(k, i)
	}
}

// up moves the item at index i toward the root, and reports whether it moved.
func (h IndexedHeap[T, K]) up(k K, i int) bool {
	v := h[i]
	from := i
	for i > 0 {
		parent := (i - 1) / Arity
		if !k.Less(v, h[parent]) {
			break
		}
		h[i] = h[parent]
		k.SetPosition(h[i], i+1)
		i = parent
	}
	h[i] = v
	k.SetPosition(v, i+1)
	return i != from
}

func (h IndexedHeap[T, K]) down(k K, i int) {
	v := h[i]
	for {
		first := i*Arity + 1
		if first >= len(h) {
			break
		}
		least := first
		for c := first + 1; c < min(first+Arity, len(h)); c++ {
			if k.Less(h[c], h[least]) {
				least = c
			}
		}
		if !k.Less(h[least], v) {
			break
		}
		h[i] = h[least]
		k.SetPosition(h[i], i+1)
		i = least
	}
	h[i] = v
	k.SetPosition(v, i+1)
}
