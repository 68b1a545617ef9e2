package task

// interner assigns numbers to values that many tasks share, such as kind names, and counts their references. The zero value has the number
// 0.
type interner[T comparable] struct {
	held    numbered[held[T]]
	numbers map[T]uint32
	last    uint32 // number last acquired, which the next call is likely to need
	clone   func(T) T
}

type held[T any] struct {
	value T
	refs  uint32
}

// newInterner returns an empty interner. clone must return a copy that shares no memory with its argument.
func newInterner[T comparable](clone func(T) T) interner[T] {
	n := interner[T]{held: newNumbered[held[T]](), numbers: map[T]uint32{}, clone: clone}
	var zero T
	n.numbers[zero] = 0
	n.hold(0)
	return n
}

// at returns the value with number i, which must not be modified.
func (n *interner[T]) at(i uint32) *T { return &n.held.at(i).value }

// hold adds a reference to a number that is in use.
func (n *interner[T]) hold(i uint32) { n.held.at(i).refs++ }

// acquire returns the number of v and adds a reference to it.
func (n *interner[T]) acquire(v T) uint32 {
	if *n.at(n.last) != v {
		i, known := n.numbers[v]
		if !known {
			v = n.clone(v)
			i = n.held.add(held[T]{value: v})
			n.numbers[v] = i
		}
		n.last = i
	}
	n.hold(n.last)
	return n.last
}

func (n *interner[T]) release(i uint32) {
	h := n.held.at(i)
	if h.refs--; h.refs > 0 {
		return
	}
	delete(n.numbers, h.value)
	n.held.drop(i)
	if n.last == i {
		n.last = 0
	}
}
