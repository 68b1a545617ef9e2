package task

// numbered stores values by number. The numbers of dropped values are reused, so a value can have different numbers on different members.
// Number 0 is reserved and holds the zero value.
type numbered[T any] struct {
	all    series[T]
	free   series[uint32]
	reused uint64 // how many times a number has been reused
}

func newNumbered[T any]() (n numbered[T]) {
	var none T
	n.all.push(none)
	return n
}

// at returns a pointer to the value with number i. The pointer is valid until the value is dropped.
func (n *numbered[T]) at(i uint32) *T { return n.all.at(int(i)) }

// get returns a copy of the value with number i.
func (n *numbered[T]) get(i uint32) T { return *n.at(i) }

// add stores v and returns its number.
func (n *numbered[T]) add(v T) uint32 {
	if n.free.len() > 0 {
		i := n.free.pop()
		n.reused++
		*n.at(i) = v
		return i
	}
	n.all.push(v)
	return uint32(n.all.len() - 1)
}

// drop removes a value and frees its number.
func (n *numbered[T]) drop(i uint32) {
	var none T
	*n.at(i) = none
	n.free.push(i)
}

// top returns one more than the highest number ever assigned.
func (n *numbered[T]) top() int { return n.all.len() }

// live returns the number of stored values.
func (n *numbered[T]) live() int { return n.all.len() - 1 - n.free.len() }
