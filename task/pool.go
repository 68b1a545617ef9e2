package task

// slot is the position of a value in a pool, or 0 for none. Slots differ between members, so no result or decision may depend on them.
type slot = uint32

// pooled is the constraint on the values of a pool. link returns the field that chains free slots.
type pooled[T any] interface {
	*T
	link() *slot
}

const (
	poolBits  = 12
	poolChunk = 1 << poolBits
)

// pool stores pointer-free values in chunks that never move, so that the garbage collector need not scan millions of values.
type pool[T any, P pooled[T]] struct {
	chunks [][]T
	free   slot // head of the free list
	top    slot // first slot that has never been used
	live   uint64
}

func (p *pool[T, P]) at(i slot) *T { return &p.chunks[i>>poolBits][i&(poolChunk-1)] }

// alloc returns a zeroed value.
func (p *pool[T, P]) alloc() (slot, *T) {
	p.live++
	if i := p.free; i != 0 {
		v := p.at(i)
		p.free = *P(v).link()
		*P(v).link() = 0
		return i, v
	}
	if p.top == 0 {
		p.top = 1 // slot 0 means none
	}
	i := p.top
	if int(i>>poolBits) == len(p.chunks) {
		p.grow()
	}
	p.top++
	return i, p.at(i)
}

func (p *pool[T, P]) grow() { p.chunks = append(p.chunks, make([]T, poolChunk)) }

func (p *pool[T, P]) release(i slot) {
	v := p.at(i)
	var zero T
	*v = zero
	*P(v).link() = p.free
	p.free = i
	p.live--
}
