package task

const (
	seriesBits  = 8
	seriesChunk = 1 << seriesBits
)

// series is a chunked list that grows at the end and shrinks at both ends, without ever moving its items.
type series[T any] struct {
	chunks [][]T
	offset int // items shifted out of the first chunk
	n      int
}

func (l *series[T]) len() int { return l.n }

func (l *series[T]) at(i int) *T {
	i += l.offset
	return &l.chunks[i>>seriesBits][i&(seriesChunk-1)]
}

func (l *series[T]) push(v T) {
	if l.offset+l.n == len(l.chunks)*seriesChunk {
		l.chunks = append(l.chunks, make([]T, seriesChunk))
	}
	l.n++
	*l.at(l.n - 1) = v
}

// pop removes and returns the last item.
func (l *series[T]) pop() T {
	last := l.at(l.n - 1)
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

// shift drops the first item.
func (l *series[T]) shift() {
	var none T
	*l.at(0) = none
	l.n--
	if l.offset++; l.offset == seriesChunk {
		l.chunks[0] = nil
		l.chunks, l.offset = l.chunks[1:], 0
	}
}
