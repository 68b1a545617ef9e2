package store

import "sync"

// arenaSlab is the size of a slab in bytes.
const arenaSlab = 1 << 20

type slab [arenaSlab]byte

// spareSlabs holds slabs for reuse by later commits. The garbage collector may free them.
var spareSlabs = sync.Pool{New: func() any { return new(slab) }}

// arena allocates memory for the values of one transaction. bbolt references the values until the
// transaction ends, and then they are all released at once.
type arena struct {
	slabs []*slab // the last one is being filled
	used  int     // bytes allocated from the last slab
}

// make returns n bytes, which are not zeroed.
func (a *arena) make(n int) []byte {
	if n > arenaSlab/4 {
		return make([]byte, n)
	}
	if len(a.slabs) == 0 || a.used+n > arenaSlab {
		a.slabs = append(a.slabs, spareSlabs.Get().(*slab))
		a.used = 0
	}
	b := a.slabs[len(a.slabs)-1][a.used : a.used+n : a.used+n]
	a.used += n
	return b
}

// reset releases all allocations. The slices that make returned must no longer be used.
func (a *arena) reset() {
	for _, s := range a.slabs {
		spareSlabs.Put(s)
	}
	clear(a.slabs)
	a.slabs = a.slabs[:0]
	a.used = 0
}
