package task

// ordered is the constraint on the elements of a heap.
type ordered[T any] interface {
	*T
	before(other *T) bool
}

// heap is a binary min-heap.
type heap[T any, P ordered[T]] []T

func (h *heap[T, P]) push(v T) {
	s := append(*h, v)
	i := len(s) - 1
	for i > 0 && P(&v).before(&s[(i-1)/2]) {
		s[i] = s[(i-1)/2]
		i = (i - 1) / 2
	}
	s[i] = v
	*h = s
}

func (h *heap[T, P]) pop() T {
	s := *h
	top, v := s[0], s[len(s)-1]
	s = s[:len(s)-1]
	for i := 0; len(s) > 0; {
		c := 2*i + 1
		if c+1 < len(s) && P(&s[c+1]).before(&s[c]) {
			c++
		}
		if c >= len(s) || !P(&s[c]).before(&v) {
			s[i] = v
			break
		}
		s[i] = s[c]
		i = c
	}
	*h = s
	return top
}

// rebuild restores the heap order after items were removed from the middle.
func (h heap[T, P]) rebuild() {
	for last := range h {
		for i := last; i > 0 && P(&h[i]).before(&h[(i-1)/2]); i = (i - 1) / 2 {
			h[i], h[(i-1)/2] = h[(i-1)/2], h[i]
		}
	}
}

// heapOrder orders the items of an indexed heap and records their positions, so that any item can be moved or removed.
type heapOrder[T any] interface {
	less(a, b T) bool
	setPosition(v T, place int) // from 1; 0 when v leaves the heap
}

// indexedArity is the number of children per item of an indexed heap. Four keep siblings in one cache line.
const indexedArity = 4

// indexed is a heap whose items record their positions.
type indexed[T any, K heapOrder[T]] []T

func (h *indexed[T, K]) add(k K, v T) {
	*h = append(*h, v)
	h.up(k, len(*h)-1)
}

// remove removes the item at index i.
func (h *indexed[T, K]) remove(k K, i int) {
	s := *h
	last := len(s) - 1
	moved := s[last]
	k.setPosition(s[i], 0)
	*h = s[:last]
	if i < last {
		s[i] = moved
		h.fix(k, i)
	}
}

// fix restores the heap order after the item at index i has changed.
func (h indexed[T, K]) fix(k K, i int) {
	if !h.up(k, i) {
		h.down(k, i)
	}
}

// up moves the item at index i toward the root, and reports whether it moved.
func (h indexed[T, K]) up(k K, i int) bool {
	v, from := h[i], i
	for i > 0 {
		parent := (i - 1) / indexedArity
		if !k.less(v, h[parent]) {
			break
		}
		h[i] = h[parent]
		k.setPosition(h[i], i+1)
		i = parent
	}
	h[i] = v
	k.setPosition(v, i+1)
	return i != from
}

func (h indexed[T, K]) down(k K, i int) {
	v := h[i]
	for {
		first := i*indexedArity + 1
		if first >= len(h) {
			break
		}
		least := first
		for c := first + 1; c < min(first+indexedArity, len(h)); c++ {
			if k.less(h[c], h[least]) {
				least = c
			}
		}
		if !k.less(h[least], v) {
			break
		}
		h[i] = h[least]
		k.setPosition(h[i], i+1)
		i = least
	}
	h[i] = v
	k.setPosition(v, i+1)
}
