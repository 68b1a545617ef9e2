package outbox

import (
	"cmp"
	"math"
	"slices"
)

// listChunk is the maximum number of entries that a change to a list moves.
const listChunk = 512

// list is a set of entries in order of position. The zero value is empty.
type list struct {
	chunks [][]*entry // none is empty
	len    int
}

// find returns the place of the first entry at or after the position. If there is none, chunk is
// the number of chunks.
func (l *list) find(position int64) (chunk, i int) {
	chunk, _ = slices.BinarySearchFunc(l.chunks, position, func(c []*entry, p int64) int { return cmp.Compare(c[len(c)-1].position, p) })
	if chunk < len(l.chunks) {
		i, _ = slices.BinarySearchFunc(l.chunks[chunk], position, func(e *entry, p int64) int { return cmp.Compare(e.position, p) })
	}
	return chunk, i
}

// insert adds an entry whose position is not in the list.
func (l *list) insert(e *entry) {
	l.len++
	if len(l.chunks) == 0 {
		l.chunks = [][]*entry{{e}}
		return
	}
	chunk, i := l.find(e.position)
	if chunk == len(l.chunks) {
		i = len(l.chunks[chunk-1])
		chunk--
	}
	c := slices.Insert(l.chunks[chunk], i, e)
	l.chunks[chunk] = c
	if len(c) > listChunk {
		l.chunks = slices.Replace(l.chunks, chunk, chunk+1, slices.Clone(c[:len(c)/2]), slices.Clone(c[len(c)/2:]))
	}
}

// remove deletes an entry that is in the list.
func (l *list) remove(e *entry) {
	l.len--
	chunk, i := l.find(e.position)
	l.chunks[chunk] = slices.Delete(l.chunks[chunk], i, i+1)
	if len(l.chunks[chunk]) == 0 {
		l.chunks = slices.Delete(l.chunks, chunk, chunk+1)
	}
}

// from returns the first entry at or after the position. Like the other lookups, it returns nil if
// there is none.
func (l *list) from(position int64) *entry {
	if chunk, i := l.find(position); chunk < len(l.chunks) {
		return l.chunks[chunk][i]
	}
	return nil
}

// before returns the last entry below the position.
func (l *list) before(position int64) *entry {
	switch chunk, i := l.find(position); {
	case i > 0:
		return l.chunks[chunk][i-1]
	case chunk > 0:
		return l.chunks[chunk-1][len(l.chunks[chunk-1])-1]
	}
	return nil
}

func (l *list) at(position int64) *entry {
	if e := l.from(position); e != nil && e.position == position {
		return e
	}
	return nil
}

func (l *list) after(position int64) *entry {
	if position == math.MaxInt64 {
		return nil
	}
	return l.from(position + 1)
}

func (l *list) first() *entry { return l.from(math.MinInt64) }

func (l *list) last() *entry { return cmp.Or(l.at(math.MaxInt64), l.before(math.MaxInt64)) }

// page returns up to n entries after the position.
func (l *list) page(position int64, n int) (entries []*entry) {
	for e := l.after(position); e != nil && len(entries) < n; e = l.after(e.position) {
		entries = append(entries, e)
	}
	return entries
}
