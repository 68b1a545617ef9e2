package container

const (
	seriesBits  = 8
	seriesChunk = 1 << seriesBits
)

// Series is a chunked list that grows at the end and shrinks at both ends, without ever moving its
// items.
type Series[T any] struct {
	chunks [][]T
	offset int // items shifted out of the first chunk
	n      int
}

// Len returns the number of items.
func (l *Series[T]) Len() int { return l.n }

// At returns the item at index i. The pointer is valid until the item is removed.
func (l *Series[T]) At(i int) *T {
	i += l.offset
	return &l.chunks[i>>seriesBits][i&(seriesChunk-1)]
}

// Push appends an item.
func (l *Series[T]) Push(v T) {
	if l.offset+l.n == len(l.chunks)*seriesChunk {
		l.chunks = append(l.chunks, make([]T, seriesChunk))
	}
	l.n++
	*l.At(l.n - 1) = v
}

// Pop removes and returns the last item.
func (l *Series[T]) Pop() T {
	last := l.At(l.n - 1)
	v := *last
	var none T
	*last = none
	l.n--
	if used := (l.offset + l.n + seriesChunk - 1) / seriesChunk; used+1 < len(l.chunks) { // keep one spare chunk
		l.chunks[used+1] = nil
		l.chunks = l.chunks[:used+1]
	}
	return v
}

// Shift drops the first item.
func (l *Series[T]) Shift() {
	var none T
	*l.At(0) = none
	l.n--
	l.offset++
	if l.offset == seriesChunk {
		l.chunks[0] = nil
		l.chunks = l.chunks[1:]
		l.offset = 0
	}
}
