package task

import "slices"

const (
	pageBits = 4
	pageSize = 1 << pageBits
	// blockPages is the maximum number of pages in a block.
	blockPages = 1024
)

// index maps task IDs to slots and iterates over tasks in ID order. IDs are assigned sequentially,
// so it is a sorted list of pages of 16 consecutive IDs, which takes about five bytes per task
// where IDs are dense. Pages are grouped into blocks, so that a change moves the pages of at most
// one block, however many tasks there are.
type index struct {
	firsts []uint64 // the first base of each block, ascending
	blocks []*indexBlock
}

// indexBlock is a nonempty run of adjacent pages.
type indexBlock struct {
	bases []uint64 // ID >> pageBits of each page, ascending
	pages []indexPage
	empty int // pages without a task
}

type indexPage struct {
	slots [pageSize]slot
	used  uint32
}

// seek locates the first page at or after base. It returns the block's index, the page's index in
// that block, and whether the page for base exists. The page's index may equal the block's length.
func (x *index) seek(base uint64) (b, i int, there bool) {
	n := len(x.blocks)
	if n == 0 || base < x.firsts[0] {
		return 0, 0, false
	}
	b = n - 1
	if base < x.firsts[b] {
		var first bool
		b, first = slices.BinarySearch(x.firsts, base)
		if !first {
			b--
		}
	}
	i, there = x.blocks[b].seek(base)
	return b, i, there
}

// seek is index.seek within one block. Pages are usually contiguous, so it tries the offset from
// each end before a binary search.
func (k *indexBlock) seek(base uint64) (int, bool) {
	n := len(k.bases)
	if base > k.bases[n-1] {
		return n, false
	}
	if g := base - k.bases[0]; g < uint64(n) && k.bases[g] == base {
		return int(g), true
	}
	if g := k.bases[n-1] - base; g < uint64(n) && k.bases[uint64(n-1)-g] == base {
		return n - 1 - int(g), true
	}
	return slices.BinarySearch(k.bases, base)
}

func (x *index) get(id ID) slot {
	b, i, there := x.seek(uint64(id) >> pageBits)
	if !there {
		return 0
	}
	return x.blocks[b].pages[i].slots[id&(pageSize-1)]
}

func (x *index) put(id ID, s slot) {
	base := uint64(id) >> pageBits
	b, i, there := x.seek(base)
	if !there {
		b, i = x.insert(b, i, base)
	}
	k := x.blocks[b]
	if k.pages[i].used == 0 {
		k.empty--
	}
	k.pages[i].slots[id&(pageSize-1)] = s
	k.pages[i].used++
}

// insert adds an empty page at the position that seek returned, and returns the page's final
// position.
func (x *index) insert(b, i int, base uint64) (int, int) {
	switch {
	case len(x.blocks) == 0:
		x.insertBlock(0, &indexBlock{})
	case len(x.blocks[b].pages) < blockPages:
	case i == blockPages: // appending: leave the block full and start a new one
		b++
		i = 0
		x.insertBlock(b, &indexBlock{})
	default:
		x.relieve(b)
		b, i, _ = x.seek(base)
		return x.insert(b, i, base)
	}
	k := x.blocks[b]
	k.bases = slices.Insert(k.bases, i, base)
	k.pages = slices.Insert(k.pages, i, indexPage{})
	k.empty++
	x.firsts[b] = k.bases[0]
	return b, i
}

// relieve frees space in a full block by dropping its empty pages or, if there are none, by
// splitting it.
func (x *index) relieve(b int) {
	k := x.blocks[b]
	end := blockPages
	if k.empty == 0 {
		end /= 2
		x.insertBlock(b+1, newIndexBlock(k.bases[end:], k.pages[end:]))
	}
	x.blocks[b] = newIndexBlock(k.bases[:end], k.pages[:end])
	x.firsts[b] = x.blocks[b].bases[0]
}

// insertBlock inserts a block at index b. If the block is empty, the caller sets firsts[b] when it
// adds a page.
func (x *index) insertBlock(b int, k *indexBlock) {
	first := uint64(0)
	if len(k.bases) > 0 {
		first = k.bases[0]
	}
	x.blocks = slices.Insert(x.blocks, b, k)
	x.firsts = slices.Insert(x.firsts, b, first)
}

func (x *index) deleteBlock(b int) {
	x.blocks = slices.Delete(x.blocks, b, b+1)
	x.firsts = slices.Delete(x.firsts, b, b+1)
}

// newIndexBlock returns a block with copies of the nonempty pages.
func newIndexBlock(bases []uint64, pages []indexPage) *indexBlock {
	k := &indexBlock{}
	for i := range pages {
		if pages[i].used > 0 {
			k.bases = append(k.bases, bases[i])
			k.pages = append(k.pages, pages[i])
		}
	}
	return k
}

// spareEmpty is how many empty pages the last block may keep without compaction. New IDs constantly
// create and empty pages there.
const spareEmpty = 64

func (x *index) remove(id ID) {
	b, i, there := x.seek(uint64(id) >> pageBits)
	if !there {
		return
	}
	k := x.blocks[b]
	p := &k.pages[i]
	p.slots[id&(pageSize-1)] = 0
	p.used--
	if p.used > 0 {
		return
	}
	k.empty++
	if k.empty > len(k.pages)/2 && (k.empty > spareEmpty || b < len(x.blocks)-1) {
		x.compact(b)
	}
}

// compact drops a block's empty pages, and merges it into the previous block if both are small.
func (x *index) compact(b int) {
	k := newIndexBlock(x.blocks[b].bases, x.blocks[b].pages)
	if b > 0 && len(x.blocks[b-1].pages)+len(k.pages) <= blockPages/2 {
		before := x.blocks[b-1]
		before.bases = append(before.bases, k.bases...)
		before.pages = append(before.pages, k.pages...)
		k.pages = nil
	}
	if len(k.pages) == 0 {
		x.deleteBlock(b)
		return
	}
	x.blocks[b] = k
	x.firsts[b] = k.bases[0]
}

// after calls fn for every task with an ID greater than id, in ascending order, until fn returns
// false.
func (x *index) after(id ID, fn func(slot) bool) {
	x.between(id, 0, false, func(_ ID, s slot) bool { return fn(s) })
}

// between calls fn for every task with an ID strictly between above and below, in ascending or
// descending order, until fn returns false. If below is 0, there is no upper bound. It reports
// whether it visited the whole range.
func (x *index) between(above, below ID, backwards bool, fn func(ID, slot) bool) bool {
	first := uint64(above) + 1
	last := uint64(below) - 1 // below == 0 wraps to the largest ID
	if above == ^ID(0) || len(x.blocks) == 0 {
		return true
	}
	b, i, _ := x.seek(first >> pageBits)
	step := 1
	if backwards {
		var there bool
		b, i, there = x.seek(last >> pageBits)
		if !there {
			i--
		}
		step = -1
	}
	for ; ; i += step {
		if i < 0 || i >= len(x.blocks[b].pages) {
			b += step
			if b < 0 || b >= len(x.blocks) {
				return true
			}
			i = 0
			if backwards {
				i = len(x.blocks[b].pages) - 1
			}
		}
		p := &x.blocks[b].pages[i]
		id := x.blocks[b].bases[i] << pageBits
		if id > last || id+pageSize-1 < first {
			return true
		}
		for k := range pageSize {
			if backwards {
				k = pageSize - 1 - k
			}
			at := id + uint64(k)
			if s := p.slots[k]; s != 0 && at >= first && at <= last && !fn(ID(at), s) {
				return false
			}
		}
	}
}
