package container

// Numbered stores values by number. The numbers of dropped values are reused, so a value can have
// different numbers on different members. Number 0 is reserved. It holds the zero value, as does
// every number that has been dropped.
//
// A number leads to its value through a pointer, so that Shrink can move the value although the
// number is stored in many places.
type Numbered[T any] struct {
	slots  slots
	pages  []*[PageSize]*T
	stored []uint16 // for each page, how many of its numbers have memory for a value
	reused uint64   // how many times a number has been reused

	none  *T            // stands for each value whose memory was freed
	blank *[PageSize]*T // stands for each page that was freed; nil until then
}

// NewNumbered returns a table that has only number 0.
func NewNumbered[T any]() Numbered[T] {
	n := Numbered[T]{none: new(T)}
	n.Add(*n.none)
	return n
}

// At returns a pointer to the value with number i. The pointer is valid until the value is dropped,
// or Shrink is called.
func (n *Numbered[T]) At(i uint32) *T { return n.pages[i>>PageBits][i%PageSize] }

// Get returns a copy of the value with number i.
func (n *Numbered[T]) Get(i uint32) T { return *n.At(i) }

// Add stores v and returns its number.
func (n *Numbered[T]) Add(v T) uint32 {
	top := n.slots.top
	i := n.slots.take()
	if i < top {
		n.reused++
	}

	page := int(i >> PageBits)
	if page == len(n.pages) {
		n.pages = append(n.pages, nil)
		n.stored = append(n.stored, 0)
	}
	if n.stored[page] == 0 {
		n.allocate(page)
	}

	value := &n.pages[page][i%PageSize]
	if *value == n.none {
		*value = new(T)
		n.stored[page]++
	}
	**value = v
	return i
}

// allocate gives all numbers of an empty page their memory, in one allocation.
func (n *Numbered[T]) allocate(page int) {
	values := make([]T, PageSize)
	pointers := new([PageSize]*T)
	for i := range values {
		pointers[i] = &values[i]
	}
	n.pages[page] = pointers
	n.stored[page] = PageSize
}

// Drop removes a value and frees its number.
func (n *Numbered[T]) Drop(i uint32) {
	var none T
	*n.At(i) = none
	n.slots.free(i)
}

// Shrink frees the memory of the dropped values in one page, if they are most of its values. It
// spares the first page, whose numbers are the first to be reused.
func (n *Numbered[T]) Shrink(s *Shrinker) {
	for page := 1; page < len(n.pages) && !s.Spent(); page++ {
		if n.stored[page] > 2*n.slots.pages[page].used {
			n.pack(page)
			s.Spend()
		}
	}
}

// pack moves the values of a page to an allocation that has no room for others.
func (n *Numbered[T]) pack(page int) {
	numbers := &n.slots.pages[page]
	pointers := n.pages[page]
	values := make([]T, 0, numbers.used)
	for i, value := range pointers {
		pointers[i] = n.none
		if numbers.isTaken(i) {
			values = append(values, *value)
			pointers[i] = &values[len(values)-1]
		}
	}
	n.stored[page] = numbers.used

	if numbers.used == 0 {
		if n.blank == nil {
			n.blank = pointers
		}
		n.pages[page] = n.blank
	}
}

// Top returns one more than the highest number ever assigned.
func (n *Numbered[T]) Top() int { return int(n.slots.top) }

// Live returns the number of stored values.
func (n *Numbered[T]) Live() int { return n.slots.live - 1 }

// Reuses returns how often a number was reused. A caller that remembers numbers can tell by it that
// they still have the same values.
func (n *Numbered[T]) Reuses() uint64 { return n.reused }
