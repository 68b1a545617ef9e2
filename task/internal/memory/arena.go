package memory

import (
	"encoding/binary"
	"math/bits"
)

// Ref locates an item in an arena by class, chunk and item number. The zero value refers to nothing.
type Ref uint64

const (
	refItemBits  = 20
	refChunkBits = 32
)

func makeRef(class int, chunk, item uint32) Ref {
	return Ref(class+1)<<(refChunkBits+refItemBits) | Ref(chunk)<<refItemBits | Ref(item)
}

func (f Ref) split() (class int, chunk, item uint32) {
	return int(f>>(refChunkBits+refItemBits)) - 1, uint32(f >> refItemBits), uint32(f) & (1<<refItemBits - 1)
}

// Arena stores many small byte strings in a few large blocks, grouped by size class, so that the
// garbage collector sees only the blocks. Empty blocks are freed.
type Arena struct {
	classes [arenaClasses]arenaClass
}

const (
	arenaFine    = 16 // classes of 16, 32 … 256 bytes, then eight for each doubling
	arenaClasses = arenaFine + 8*13
	arenaBlock   = 64 << 10
)

type arenaClass struct {
	chunks  []arenaChunk
	partial []uint32 // chunks that may have a free item; the last is tried first
	vacant  []uint32 // chunks whose block was freed
}

type arenaChunk struct {
	block   []byte
	free    uint32 // first free item plus one; each free item starts with the next link
	fresh   uint32 // first item that has never been used
	used    uint32
	partial bool
}

// classOf returns the smallest class whose items hold n bytes (1 to 2 MiB).
func classOf(n int) int {
	if n <= 256 {
		return (n+15)/16 - 1
	}
	shift := bits.Len(uint(n-1)) - 4 // the top four bits of n-1 pick the class
	return arenaFine + (shift-5)*8 + (n-1)>>shift - 8
}

func classSize(class int) int {
	if class < arenaFine {
		return (class + 1) * 16
	}
	c := class - arenaFine
	return (c%8 + 9) << (c/8 + 5)
}

// blockSize returns the size of a block whose items have the given size.
func blockSize(size int) int { return max(arenaBlock/size, 1) * size }

// Put stores a copy of v, which must have 1 byte to 2 MiB, and returns its location.
func (a *Arena) Put(v []byte) Ref {
	f, b := a.Alloc(len(v))
	copy(b, v)
	return f
}

// Alloc returns a new item of n bytes, with undefined contents.
func (a *Arena) Alloc(n int) (Ref, []byte) {
	class := classOf(n)
	size := classSize(class)
	c := &a.classes[class]
	for len(c.partial) > 0 {
		k := c.partial[len(c.partial)-1]
		ch := &c.chunks[k]
		if item, ok := ch.take(size); ok {
			return makeRef(class, k, item), ch.block[int(item)*size:][:n]
		}
		ch.partial = false
		c.partial = c.partial[:len(c.partial)-1]
	}
	k := c.grow(size)
	ch := &c.chunks[k]
	item, _ := ch.take(size)
	return makeRef(class, k, item), ch.block[int(item)*size:][:n]
}

// grow adds an empty chunk and returns its number.
func (c *arenaClass) grow(size int) uint32 {
	var k uint32
	if n := len(c.vacant); n > 0 {
		k = c.vacant[n-1]
		c.vacant = c.vacant[:n-1]
	} else {
		k = uint32(len(c.chunks))
		c.chunks = append(c.chunks, arenaChunk{})
	}
	c.chunks[k] = arenaChunk{block: make([]byte, blockSize(size)), partial: true}
	c.partial = append(c.partial, k)
	return k
}

func (ch *arenaChunk) take(size int) (uint32, bool) {
	if ch.free != 0 {
		item := ch.free - 1
		ch.free = binary.LittleEndian.Uint32(ch.block[int(item)*size:])
		ch.used++
		return item, true
	}
	if item := ch.fresh; (int(item)+1)*size <= len(ch.block) {
		ch.fresh++
		ch.used++
		return item, true
	}
	return 0, false
}

// Get returns the first n bytes of the item f. They are valid until the item is released or moved.
func (a *Arena) Get(f Ref, n int) []byte {
	class, k, item := f.split()
	size := classSize(class)
	return a.classes[class].chunks[k].block[int(item)*size:][:n:n]
}

// Release frees an item.
func (a *Arena) Release(f Ref) {
	class, k, item := f.split()
	size := classSize(class)
	c := &a.classes[class]
	ch := &c.chunks[k]
	binary.LittleEndian.PutUint32(ch.block[int(item)*size:], ch.free)
	ch.free = item + 1
	ch.used--
	if ch.used == 0 && len(c.partial) > 1 {
		c.drop(k)
		return
	}
	if !ch.partial {
		ch.partial = true
		c.partial = append(c.partial, k)
	}
}

// drop frees the block of an empty chunk. Release calls it only if the class has another partial
// chunk, so that repeatedly storing and releasing a single item does not allocate a block each
// time.
func (c *arenaClass) drop(k uint32) {
	if c.chunks[k].partial {
		for i, p := range c.partial {
			if p == k {
				c.partial = append(c.partial[:i], c.partial[i+1:]...)
				break
			}
		}
	}
	c.chunks[k] = arenaChunk{}
	c.vacant = append(c.vacant, k)
}

// Size returns the capacity of the item, which may exceed the length of the stored value.
func (f Ref) Size() int {
	class, _, _ := f.split()
	return classSize(class)
}

// SizeFor returns the capacity of the item that a value of n bytes gets.
func SizeFor(n int) int { return classSize(classOf(n)) }
