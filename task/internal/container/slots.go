package container

import (
	"math"
	"math/bits"
)

// Pools and numbered tables allocate and free their memory in pages. The high bits of a slot select
// its page, and the low PageBits its position in the page.
const (
	PageBits = 10
	PageSize = 1 << PageBits
)

// slots assigns the numbers of a pool or table. It always assigns the lowest free one, so that the
// values gather in the first pages, and the last pages can become empty.
//
// Invariant: lowest is the first page that has a free slot, or len(pages) if all are full.
type slots struct {
	pages  []slotPage
	open   []uint64 // a bit for each page that has a free slot
	lowest uint32
	top    uint32 // one more than the highest slot ever assigned
	live   int
}

// slotPage records which slots of a page are in use.
type slotPage struct {
	taken [PageSize / 64]uint64 // a bit for each slot
	full  uint16                // a bit for each word of taken that has no free slot
	used  uint16
}

// take assigns the lowest free slot.
func (s *slots) take() uint32 {
	if int(s.lowest) == len(s.pages) {
		s.addPage()
	}

	page := &s.pages[s.lowest]
	word := uint32(bits.TrailingZeros16(^page.full))
	taken := &page.taken[word]
	slot := s.lowest<<PageBits | word*64 | uint32(bits.TrailingZeros64(^*taken))
	*taken |= 1 << (slot % 64)
	page.used++
	s.live++
	s.top = max(s.top, slot+1)

	if *taken == math.MaxUint64 {
		page.full |= 1 << word
		if page.used == PageSize {
			s.closeLowest()
		}
	}
	return slot
}

func (s *slots) addPage() {
	s.pages = append(s.pages, slotPage{})
	if s.lowest%64 == 0 {
		s.open = append(s.open, 0)
	}
	s.open[s.lowest/64] |= 1 << (s.lowest % 64)
}

// closeLowest records that the lowest page has become full, and finds the next with a free slot.
func (s *slots) closeLowest() {
	s.open[s.lowest/64] &^= 1 << (s.lowest % 64)
	for word := int(s.lowest / 64); word < len(s.open); word++ {
		if s.open[word] != 0 {
			s.lowest = uint32(word*64 + bits.TrailingZeros64(s.open[word]))
			return
		}
	}
	s.lowest = uint32(len(s.pages))
}

// free makes a slot available again.
func (s *slots) free(slot uint32) {
	number := slot >> PageBits
	page := &s.pages[number]
	if page.used == PageSize {
		s.open[number/64] |= 1 << (number % 64)
		s.lowest = min(s.lowest, number)
	}

	word := slot % PageSize / 64
	page.taken[word] &^= 1 << (slot % 64)
	page.full &^= 1 << word
	page.used--
	s.live--
}

// isTaken reports whether a slot is in use.
func (p *slotPage) isTaken(position int) bool { return p.taken[position/64]&(1<<(position%64)) != 0 }
