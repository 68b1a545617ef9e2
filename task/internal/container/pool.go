package container

// Pool stores pointer-free values in pages, so that the garbage collector need not scan millions of
// values. A slot is the position of a value. Slot 0 means none, and has the zero value, as does
// every slot that has been released.
//
// The pool never moves a value by itself. To free memory, its owner calls Move for the values in
// sparse pages, and then Trim.
type Pool[T any] struct {
	slots slots
	pages []*[PageSize]T
	blank *[PageSize]T // stands for each page that Trim has freed; nil until then
}

// NewPool returns a pool that has only slot 0.
func NewPool[T any]() (p Pool[T]) {
	p.Alloc()
	return p
}

// Live returns the number of allocated values.
func (p *Pool[T]) Live() uint64 { return uint64(p.slots.live - 1) }

// Top returns the first slot that has never been used.
func (p *Pool[T]) Top() uint32 { return p.slots.top }

// At returns the value in a slot. The pointer is valid until the value is released or moved.
func (p *Pool[T]) At(i uint32) *T { return &p.pages[i>>PageBits][i%PageSize] }

// Alloc returns a zeroed value.
func (p *Pool[T]) Alloc() (uint32, *T) {
	i := p.slots.take()
	switch page := int(i >> PageBits); {
	case page == len(p.pages):
		p.pages = append(p.pages, new([PageSize]T))
	case p.pages[page] == p.blank:
		p.pages[page] = new([PageSize]T)
	}
	return i, p.At(i)
}

// Release frees a slot.
func (p *Pool[T]) Release(i uint32) {
	var zero T
	*p.At(i) = zero
	p.slots.free(i)
}

// IsSparse reports whether moving the value in a slot would help to empty its page. That page is
// less than three quarters full, and an earlier one has room.
func (p *Pool[T]) IsSparse(i uint32) bool {
	page := i >> PageBits
	return page > p.slots.lowest && p.slots.pages[page].used < PageSize*3/4
}

// Move moves a value to the lowest free slot, and returns that slot.
func (p *Pool[T]) Move(from uint32) uint32 {
	to, value := p.Alloc()
	*value = *p.At(from)
	p.Release(from)
	return to
}

// IsEmptyPage reports whether no slot of a page is in use.
func (p *Pool[T]) IsEmptyPage(page int) bool { return p.slots.pages[page].used == 0 }

// Trim frees the empty pages, and returns the number of free slots in the others.
func (p *Pool[T]) Trim() (free int) {
	for page := range p.pages {
		if !p.IsEmptyPage(page) {
			free += PageSize - int(p.slots.pages[page].used)
			continue
		}
		if p.blank == nil {
			p.blank = p.pages[page]
		}
		p.pages[page] = p.blank
	}
	return free
}
