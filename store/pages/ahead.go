package pages

import (
	"bytes"
	"sort"
)

const (
	// maxGuess is the most bytes that are requested of a leaf whose size is not known yet.
	maxGuess = 256 << 10
	// smallLeaves is how many adjacent pages are requested for a leaf of one page. More would need
	// fewer reads, but a pass over one queue reads up to this many times the bytes that it uses.
	smallLeaves = 4
)

// Ahead reads ahead of a cursor that passes over one bucket of a mapped file.
//
// bbolt turns off the kernel's read-ahead, so a pass would otherwise read 4 KiB at a time. The
// kernel's read-ahead would not help either: consecutive leaves are rarely adjacent in the file,
// and a pass over one range of keys would read the leaves of all others too. Ahead therefore finds
// the next leaf in the branch pages, and requests little else.
//
// Requests are only advice to the kernel. Damaged pages can make a method panic, as they can bbolt.
type Ahead struct {
	File      []byte // the mapping
	PageSize  int
	Root      uint64 // the bucket's root page; 0 turns read-ahead off
	Backwards bool
	Head      int // how many leading bytes of each value the pass uses; 0 means all

	entered   bool
	low, high []byte // the current leaf has the keys in [low, high); nil is unlimited
	whole     bool   // all of the current leaf was requested
	largest   int    // size of the largest leaf so far
}

// Visit takes the key that the cursor has moved to. If that is in another leaf, it requests the
// leaf and the one that follows.
func (a *Ahead) Visit(key []byte) {
	if a.Root == 0 || key == nil || a.inLeaf(key) {
		return
	}
	leaf, next := a.enter(key)

	// A leaf of one or two pages takes one read, however little of it is used.
	a.whole = a.Head == 0 || leaf.size <= 2*a.PageSize
	guess := a.PageSize // the size of the next leaf is known only once it has been read
	if a.whole {
		WillNeed(leaf.data)
		a.largest = max(a.largest, leaf.size)
		guess = min(a.largest, 2*leaf.size, maxGuess)
	} else {
		a.requestHeads(leaf)
	}

	if next == 0 {
		return
	}
	if leaf.size == a.PageSize {
		// Small leaves are written a few at a time, and the others are often needed soon.
		next -= next % smallLeaves
		guess = smallLeaves * a.PageSize
	}
	WillNeed(a.span(next, guess))
}

// Need requests a part of the current value that Head may not have covered.
func (a *Ahead) Need(part []byte) {
	if a.Root != 0 && !a.whole {
		WillNeed(part)
	}
}

func (a *Ahead) inLeaf(key []byte) bool {
	return a.entered && bytes.Compare(key, a.low) >= 0 && (a.high == nil || bytes.Compare(key, a.high) < 0)
}

// enter descends to the leaf that has key. It also returns the ID of the leaf that the pass visits
// next, or 0 if there is none, without touching that leaf.
func (a *Ahead) enter(key []byte) (leaf page, next uint64) {
	a.entered = true
	a.low = nil
	a.high = nil
	p := a.page(a.Root)
	for depth := 0; p.flags == pageBranch && depth < maxDepth; depth++ {
		after := sort.Search(p.count, func(i int) bool { return bytes.Compare(p.key(i), key) > 0 })
		child := max(after-1, 0)
		if child > 0 {
			a.low = p.key(child)
		}
		if child+1 < p.count {
			a.high = p.key(child + 1)
		}
		next = a.beside(p, child, next)
		p = a.page(readElement(p, child).page)
	}
	return p, next
}

// beside returns the page that follows a child of branch on its level of the tree, or 0 if there is
// none. following is the page that follows branch.
func (a *Ahead) beside(branch page, child int, following uint64) uint64 {
	sibling := child + 1
	if a.Backwards {
		sibling = child - 1
	}
	if sibling >= 0 && sibling < branch.count {
		return readElement(branch, sibling).page
	}
	if following == 0 {
		return 0
	}
	p := a.page(following)
	if a.Backwards {
		return readElement(p, p.count-1).page
	}
	return readElement(p, 0).page
}

// requestHeads requests each key of a leaf with the start of its value.
func (a *Ahead) requestHeads(leaf page) {
	for i := range leaf.count {
		e := readElement(leaf, i)
		end := e.start + e.keySize + min(e.valueSize, a.Head)
		if end > a.PageSize {
			WillNeed(leaf.data[e.start:end])
		}
	}
}

// page returns a page with its overflow pages.
func (a *Ahead) page(id uint64) page {
	header := a.span(id, pageHeader)
	size := (int(native.Uint32(header[12:])) + 1) * a.PageSize
	return page{
		id:    id,
		data:  a.span(id, size),
		flags: native.Uint16(header[8:]),
		count: int(native.Uint16(header[10:])),
		size:  size,
	}
}

// span returns up to size bytes from the start of a page.
func (a *Ahead) span(id uint64, size int) []byte {
	rest := a.File[id*uint64(a.PageSize):]
	return rest[:min(size, len(rest))]
}

// key returns the key of an element of a fully loaded page.
func (p page) key(i int) []byte {
	e := readElement(p, i)
	return p.data[e.start : e.start+e.keySize]
}
