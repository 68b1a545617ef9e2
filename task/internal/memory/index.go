package memory

import (
	"fmt"
	"slices"
)

const (
	// pageBits is the number of low bits of an ID that select its position in a page. The other
	// bits are the page's base.
	pageBits = 4
	pageSize = 1 << pageBits
	// blockPages is the maximum number of pages in a block.
	blockPages = 1024
)

// Index maps task IDs to slots, the positions of the tasks' records in memory, and iterates over
// tasks in ID order. IDs are assigned sequentially, so the index is a sorted list of pages of 16
// consecutive IDs, which takes about five bytes per task where IDs are dense. Pages are grouped
// into blocks, so that a change moves the pages of at most one block, however many tasks there are.
// For example, with three pages per block:
//
//	firsts   0                      7
//	bases    0     1      4         7        8
//	IDs      0-15  16-31  64-79     112-127  128-143
//
// A page that becomes empty stays until its block is compacted. The methods identify a page by two
// indexes: b for its block, and i for the page within that block.
type Index[ID ~uint64] struct {
	firsts []uint64 // the first base of each block, ascending
	blocks []*indexBlock
}

// indexBlock is a nonempty run of adjacent pages.
type indexBlock struct {
	bases []uint64 // ID >> pageBits of each page, ascending
	pages []indexPage
	empty int // pages without a task
}

// indexPage has the slots of pageSize consecutive IDs.
type indexPage struct {
	slots [pageSize]uint32 // 0 for an ID without a live task
	used  uint32           // the number of slots that are not 0
}

// seek locates the first page at or after base. It returns the block's index, the page's index in
// that block, and whether the page for base exists. The page's index may equal the block's length.
func (x *Index[ID]) seek(base uint64) (b, i int, found bool) {
	if len(x.blocks) == 0 || base < x.firsts[0] {
		return 0, 0, false
	}

	b = len(x.blocks) - 1 // the block with the newest IDs needs no search
	if base < x.firsts[b] {
		var startsBlock bool
		b, startsBlock = slices.BinarySearch(x.firsts, base)
		if !startsBlock {
			b--
		}
	}
	i, found = x.blocks[b].seek(base)
	return b, i, found
}

// seek is Index.seek within one block. Pages are usually contiguous, so it tries the offset from
// each end before a binary search.
func (k *indexBlock) seek(base uint64) (int, bool) {
	count := uint64(len(k.bases))
	last := count - 1
	if base > k.bases[last] {
		return int(count), false
	}

	if offset := base - k.bases[0]; offset < count && k.bases[offset] == base {
		return int(offset), true
	}
	if offset := k.bases[last] - base; offset < count && k.bases[last-offset] == base {
		return int(last - offset), true
	}
	return slices.BinarySearch(k.bases, base)
}

// Get returns the slot of a task, or 0 if the task is not live.
func (x *Index[ID]) Get(id ID) uint32 {
	b, i, found := x.seek(uint64(id) >> pageBits)
	if !found {
		return 0
	}
	return x.blocks[b].pages[i].slots[id&(pageSize-1)]
}

// Put adds a task, which must not be in the index.
func (x *Index[ID]) Put(id ID, slot uint32) {
	base := uint64(id) >> pageBits
	b, i, found := x.seek(base)
	if !found {
		b, i = x.insert(b, i, base)
	}

	block := x.blocks[b]
	page := &block.pages[i]
	if page.used == 0 {
		block.empty--
	}
	page.slots[id&(pageSize-1)] = slot
	page.used++
}

// Replace changes the slot of a task that is in the index. It may be called during an iteration.
func (x *Index[ID]) Replace(id ID, slot uint32) {
	b, i, _ := x.seek(uint64(id) >> pageBits)
	x.blocks[b].pages[i].slots[id&(pageSize-1)] = slot
}

// insert adds an empty page at the position that seek returned, and returns the page's final
// position.
func (x *Index[ID]) insert(b, i int, base uint64) (int, int) {
	switch {
	case len(x.blocks) == 0:
		x.insertBlock(0, &indexBlock{})
	case len(x.blocks[b].pages) < blockPages: // the block has room
	case i == blockPages: // appending: leave the block full and start a new one
		b++
		i = 0
		x.insertBlock(b, &indexBlock{})
	default:
		x.relieve(b)
		b, i, _ = x.seek(base)
		return x.insert(b, i, base)
	}

	block := x.blocks[b]
	block.bases = slices.Insert(block.bases, i, base)
	block.pages = slices.Insert(block.pages, i, indexPage{})
	block.empty++
	x.firsts[b] = block.bases[0]
	return b, i
}

// relieve frees space in a full block by dropping its empty pages or, if there are none, by
// splitting it.
func (x *Index[ID]) relieve(b int) {
	block := x.blocks[b]
	end := blockPages
	if block.empty == 0 {
		end /= 2
		upperHalf := newIndexBlock(block.bases[end:], block.pages[end:])
		x.insertBlock(b+1, upperHalf)
	}
	x.blocks[b] = newIndexBlock(block.bases[:end], block.pages[:end])
	x.firsts[b] = x.blocks[b].bases[0]
}

// insertBlock inserts a block at index b. If the block is empty, the caller sets firsts[b] when it
// adds a page.
func (x *Index[ID]) insertBlock(b int, block *indexBlock) {
	first := uint64(0)
	if len(block.bases) > 0 {
		first = block.bases[0]
	}
	x.blocks = slices.Insert(x.blocks, b, block)
	x.firsts = slices.Insert(x.firsts, b, first)
}

func (x *Index[ID]) deleteBlock(b int) {
	x.blocks = slices.Delete(x.blocks, b, b+1)
	x.firsts = slices.Delete(x.firsts, b, b+1)
}

// newIndexBlock returns a block with copies of the nonempty pages.
func newIndexBlock(bases []uint64, pages []indexPage) *indexBlock {
	block := &indexBlock{}
	for i := range pages {
		if pages[i].used > 0 {
			block.bases = append(block.bases, bases[i])
			block.pages = append(block.pages, pages[i])
		}
	}
	return block
}

// spareEmpty is how many empty pages the last block may keep without compaction. New IDs constantly
// create and empty pages there.
const spareEmpty = 64

// Remove removes a task, and compacts its block once most of the block's pages are empty.
func (x *Index[ID]) Remove(id ID) {
	b, i, found := x.seek(uint64(id) >> pageBits)
	if !found {
		return
	}

	block := x.blocks[b]
	page := &block.pages[i]
	page.slots[id&(pageSize-1)] = 0
	page.used--
	if page.used > 0 {
		return
	}

	block.empty++
	mostlyEmpty := block.empty > len(block.pages)/2
	spared := b == len(x.blocks)-1 && block.empty <= spareEmpty
	if mostlyEmpty && !spared {
		x.compact(b)
	}
}

// compact drops a block's empty pages, and merges it into the previous block if both are small.
func (x *Index[ID]) compact(b int) {
	block := newIndexBlock(x.blocks[b].bases, x.blocks[b].pages)
	merges := b > 0 && len(x.blocks[b-1].pages)+len(block.pages) <= blockPages/2

	switch {
	case merges:
		previous := x.blocks[b-1]
		previous.bases = append(previous.bases, block.bases...)
		previous.pages = append(previous.pages, block.pages...)
		x.deleteBlock(b)
	case len(block.pages) == 0:
		x.deleteBlock(b)
	default:
		x.blocks[b] = block
		x.firsts[b] = block.bases[0]
	}
}

// After calls fn for every task with an ID greater than id, in ascending order, until fn returns
// false.
func (x *Index[ID]) After(id ID, fn func(uint32) bool) {
	x.Between(id, 0 /* below */, false /* backwards */, func(_ ID, s uint32) bool { return fn(s) })
}

// Between calls fn for every task with an ID strictly between above and below, in ascending or
// descending order, until fn returns false. If below is 0, there is no upper bound. It reports
// whether it visited the whole range.
func (x *Index[ID]) Between(above, below ID, backwards bool, fn func(ID, uint32) bool) bool {
	if above == ^ID(0) || len(x.blocks) == 0 {
		return true
	}
	first := uint64(above) + 1
	last := uint64(below) - 1 // below == 0 wraps to the largest ID

	b, i, _ := x.seek(first >> pageBits)
	step := 1
	if backwards {
		b, i = x.seekBackwards(last >> pageBits)
		step = -1
	}

	for ; ; i += step {
		if i < 0 || i >= len(x.blocks[b].pages) { // continue in the adjacent block
			b += step
			if b < 0 || b >= len(x.blocks) {
				return true
			}
			i = 0
			if backwards {
				i = len(x.blocks[b].pages) - 1
			}
		}

		page := &x.blocks[b].pages[i]
		pageStart := x.blocks[b].bases[i] << pageBits
		if pageStart > last || pageStart+pageSize-1 < first {
			return true
		}
		for offset := range pageSize {
			if backwards {
				offset = pageSize - 1 - offset
			}
			id := pageStart + uint64(offset)
			slot := page.slots[offset]
			if slot == 0 || id < first || id > last {
				continue
			}
			if !fn(ID(id), slot) {
				return false
			}
		}
	}
}

// seekBackwards locates the last page at or before base. The page's index is -1 if there is none.
func (x *Index[ID]) seekBackwards(base uint64) (b, i int) {
	b, i, found := x.seek(base)
	if !found {
		i--
	}
	return b, i
}

// Check verifies the order of the pages, and the counts that pages and blocks keep.
func (x *Index[ID]) Check() error {
	var lastBase uint64
	for b, block := range x.blocks {
		if len(block.pages) == 0 || x.firsts[b] != block.bases[0] {
			return fmt.Errorf("block %d doesn't begin where it says", b)
		}

		empty := 0
		for i, base := range block.bases {
			if isFirst := b == 0 && i == 0; !isFirst && base <= lastBase {
				return fmt.Errorf("page %d of block %d is out of order", i, b)
			}
			lastBase = base

			page := &block.pages[i]
			if used := page.recount(); used != page.used {
				return fmt.Errorf("page %d of block %d counts %d tasks, but has %d", i, b, page.used, used)
			}
			if page.used == 0 {
				empty++
			}
		}
		if empty != block.empty {
			return fmt.Errorf("block %d counts %d empty pages, but has %d", b, block.empty, empty)
		}
	}
	return nil
}

func (p *indexPage) recount() (used uint32) {
	for _, slot := range p.slots {
		if slot != 0 {
			used++
		}
	}
	return used
}
