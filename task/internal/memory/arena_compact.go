package memory

// One item keeps its whole block in memory, and a block serves only one size class. The arena does
// not know who refers to an item, so its owner frees such blocks by passing each Ref to Compact.

// Compact moves the item *f to another block if its own is less than three quarters full. The zero
// Ref is left as it is.
//
// If it is called for all items, and nothing else changes the arena, each class is left with at most
// one such block.
func (a *Arena) Compact(f *Ref) {
	if *f == 0 {
		return
	}
	class, k, _ := f.split()
	size := classSize(class)
	c := &a.classes[class]
	isSparse := c.chunks[k].usedBytes(size) < len(c.chunks[k].block)*3/4
	if !isSparse || c.filling(size) == k {
		return
	}

	moved := a.Put(a.Get(*f, size))
	a.Release(*f)
	*f = moved
}

// filling returns the chunk that gets the next item. The class must have a free item.
func (c *arenaClass) filling(size int) uint32 {
	for {
		last := len(c.partial) - 1
		ch := &c.chunks[c.partial[last]]
		if ch.usedBytes(size) < len(ch.block) {
			return c.partial[last]
		}
		ch.partial = false
		c.partial = c.partial[:last]
	}
}

func (ch *arenaChunk) usedBytes(size int) int { return int(ch.used) * size }

// Usage describes the memory of an arena.
type Usage struct {
	Items int // the number of items
	Used  int // their capacity, in bytes
	Waste int // the free bytes of each class beyond the size of one block
}

// Usage takes time in proportion to the number of blocks.
func (a *Arena) Usage() (u Usage) {
	for class := range a.classes {
		size := classSize(class)
		free := 0
		for i := range a.classes[class].chunks {
			ch := &a.classes[class].chunks[i]
			u.Items += int(ch.used)
			u.Used += ch.usedBytes(size)
			free += len(ch.block) - ch.usedBytes(size)
		}
		u.Waste += max(free-blockSize(size), 0)
	}
	return u
}

// Trim frees the empty blocks that Release has kept for reuse.
func (a *Arena) Trim() {
	for class := range a.classes {
		c := &a.classes[class]
		for i := len(c.partial) - 1; i >= 0; i-- {
			if k := c.partial[i]; c.chunks[k].used == 0 {
				c.drop(k)
			}
		}
	}
}
