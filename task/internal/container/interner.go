package container

// Interner assigns numbers to values that many tasks share, such as kind names, and counts their
// references. The zero value has the number 0.
type Interner[T comparable] struct {
	held    Numbered[held[T]]
	numbers map[T]uint32
	last    uint32 // number last acquired, which the next call is likely to need
	clone   func(T) T
}

type held[T any] struct {
	value T
	refs  uint32
}

// NewInterner returns an empty interner. clone must return a copy that shares no memory with its
// argument.
func NewInterner[T comparable](clone func(T) T) Interner[T] {
	n := Interner[T]{held: NewNumbered[held[T]](), numbers: map[T]uint32{}, clone: clone}
	var zero T
	n.numbers[zero] = 0
	n.Hold(0)
	return n
}

// At returns the value with number i, which must not be modified.
func (n *Interner[T]) At(i uint32) *T { return &n.held.At(i).value }

// Hold adds a reference to a number that is in use.
func (n *Interner[T]) Hold(i uint32) { n.held.At(i).refs++ }

// Acquire returns the number of v and adds a reference to it.
func (n *Interner[T]) Acquire(v T) uint32 {
	if *n.At(n.last) != v {
		i, known := n.numbers[v]
		if !known {
			v = n.clone(v)
			i = n.held.Add(held[T]{value: v})
			n.numbers[v] = i
		}
		n.last = i
	}
	n.Hold(n.last)
	return n.last
}

// Lookup returns the number of v, without adding a reference.
func (n *Interner[T]) Lookup(v T) (number uint32, found bool) {
	number, found = n.numbers[v]
	return number, found
}

// Refs returns the number of references to the value with number i.
func (n *Interner[T]) Refs(i uint32) uint32 { return n.held.At(i).refs }

// Top returns one more than the highest number ever assigned.
func (n *Interner[T]) Top() int { return n.held.Top() }

// Live returns the number of values, without the zero value.
func (n *Interner[T]) Live() int { return n.held.Live() }

// Reuses returns how often a number was reused; see Numbered.Reuses.
func (n *Interner[T]) Reuses() uint64 { return n.held.Reuses() }

// Release drops a reference to a number. The last one frees the number.
func (n *Interner[T]) Release(i uint32) {
	h := n.held.At(i)
	h.refs--
	if h.refs > 0 {
		return
	}
	delete(n.numbers, h.value)
	n.held.Drop(i)
	if n.last == i {
		n.last = 0
	}
}

// Shrink frees the memory of released values.
func (n *Interner[T]) Shrink(s *Shrinker) {
	ShrinkMap(s, &n.numbers)
	n.held.Shrink(s)
}
