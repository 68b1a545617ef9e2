package container

// Numbered stores values by number. The numbers of dropped values are reused, so a value can have
// different numbers on different members. Number 0 is reserved and holds the zero value.
type Numbered[T any] struct {
	all    Series[T]
	free   Series[uint32]
	reused uint64 // how many times a number has been reused
}

// NewNumbered returns a table that has only number 0.
func NewNumbered[T any]() (n Numbered[T]) {
	var none T
	n.all.Push(none)
	return n
}

// At returns a pointer to the value with number i. The pointer is valid until the value is dropped.
func (n *Numbered[T]) At(i uint32) *T { return n.all.At(int(i)) }

// Get returns a copy of the value with number i.
func (n *Numbered[T]) Get(i uint32) T { return *n.At(i) }

// Add stores v and returns its number.
func (n *Numbered[T]) Add(v T) uint32 {
	if n.free.Len() > 0 {
		i := n.free.Pop()
		n.reused++
		*n.At(i) = v
		return i
	}
	n.all.Push(v)
	return uint32(n.all.Len() - 1)
}

// Drop removes a value and frees its number.
func (n *Numbered[T]) Drop(i uint32) {
	var none T
	*n.At(i) = none
	n.free.Push(i)
}

// Top returns one more than the highest number ever assigned.
func (n *Numbered[T]) Top() int { return n.all.Len() }

// Live returns the number of stored values.
func (n *Numbered[T]) Live() int { return n.all.Len() - 1 - n.free.Len() }

// Reuses returns how often a number was reused. A caller that remembers numbers can tell by it that
// they still have the same values.
func (n *Numbered[T]) Reuses() uint64 { return n.reused }
