package container

// Pooled is the constraint on the values of a pool. Link returns the field that chains free slots.
type Pooled[T any] interface {
	*T
	Link() *uint32
}

const (
	poolBits  = 12
	poolChunk = 1 << poolBits
)

// Pool stores pointer-free values in chunks that never move, so that the garbage collector need not
// scan millions of values. A slot is the position of a value, and 0 is none.
type Pool[T any, P Pooled[T]] struct {
	chunks [][]T
	free   uint32 // head of the free list
	top    uint32 // first slot that has never been used
	live   uint64
}

// Live returns the number of allocated values.
func (p *Pool[T, P]) Live() uint64 { return p.live }

// Top returns the first slot that has never been used.
func (p *Pool[T, P]) Top() uint32 { return p.top }

// At returns the value in a slot. The pointer stays valid, because chunks never move.
func (p *Pool[T, P]) At(i uint32) *T { return &p.chunks[i>>poolBits][i&(poolChunk-1)] }

// Alloc returns a zeroed value.
func (p *Pool[T, P]) Alloc() (uint32, *T) {
	p.live++
	if i := p.free; i != 0 {
		v := p.At(i)
		p.free = *P(v).Link()
		*P(v).Link() = 0
		return i, v
	}
	if p.top == 0 {
		p.top = 1 // slot 0 means none
	}
	i := p.top
	if int(i>>poolBits) == len(p.chunks) {
		p.Grow()
	}
	p.top++
	return i, p.At(i)
}

// Grow adds a chunk. Calling it on an empty pool makes slot 0 readable.
func (p *Pool[T, P]) Grow() { p.chunks = append(p.chunks, make([]T, poolChunk)) }

// Release frees a slot.
func (p *Pool[T, P]) Release(i uint32) {
	v := p.At(i)
	var zero T
	*v = zero
	*P(v).Link() = p.free
	p.free = i
	p.live--
}
