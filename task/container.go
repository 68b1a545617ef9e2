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
	top := s[0]
	v := s[len(s)-1]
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

// heapOrder orders the items of an indexed heap and records their positions, so that any item can
// be moved or removed.
type heapOrder[T any] interface {
	less(a, b T) bool
	setPosition(v T, place int) // from 1; 0 when v leaves the heap
}

// indexedArity is the number of children per item of an indexed heap. Four keep siblings in one
// cache line.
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
	v := h[i]
	from := i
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

const (
	seriesBits  = 8
	seriesChunk = 1 << seriesBits
)

// series is a chunked list that grows at the end and shrinks at both ends, without ever moving its
// items.
type series[T any] struct {
	chunks [][]T
	offset int // items shifted out of the first chunk
	n      int
}

func (l *series[T]) len() int { return l.n }

func (l *series[T]) at(i int) *T {
	i += l.offset
	return &l.chunks[i>>seriesBits][i&(seriesChunk-1)]
}

func (l *series[T]) push(v T) {
	if l.offset+l.n == len(l.chunks)*seriesChunk {
		l.chunks = append(l.chunks, make([]T, seriesChunk))
	}
	l.n++
	*l.at(l.n - 1) = v
}

// pop removes and returns the last item.
func (l *series[T]) pop() T {
	last := l.at(l.n - 1)
	v := *last
	var none T
	*last = none
	l.n--
	if used := (l.offset + l.n + seriesChunk - 1) / seriesChunk; used+1 < len(l.chunks) { // keep one spare chunk
		l.chunks[used+1] = nil
		l.chunks = l.chunks[:used+1]
	}
	return v
}

// shift drops the first item.
func (l *series[T]) shift() {
	var none T
	*l.at(0) = none
	l.n--
	l.offset++
	if l.offset == seriesChunk {
		l.chunks[0] = nil
		l.chunks = l.chunks[1:]
		l.offset = 0
	}
}

// numbered stores values by number. The numbers of dropped values are reused, so a value can have
// different numbers on different members. Number 0 is reserved and holds the zero value.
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

// interner assigns numbers to values that many tasks share, such as kind names, and counts their
// references. The zero value has the number 0.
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

// newInterner returns an empty interner. clone must return a copy that shares no memory with its
// argument.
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
	h.refs--
	if h.refs > 0 {
		return
	}
	delete(n.numbers, h.value)
	n.held.drop(i)
	if n.last == i {
		n.last = 0
	}
}

// slot is the position of a value in a pool, or 0 for none. Slots differ between members, so no
// result or decision may depend on them.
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

// pool stores pointer-free values in chunks that never move, so that the garbage collector need not
// scan millions of values.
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
