package exec

// tail keeps the last bytes that are written to it.
type tail struct {
	limit int
	bytes []byte
	lost  int // the number of bytes discarded
}

// Write appends p and discards the oldest bytes beyond the limit. It never fails.
func (t *tail) Write(p []byte) (int, error) {
	n := len(p)
	if n > t.limit {
		t.lost += n - t.limit
		p = p[n-t.limit:]
	}
	if over := len(t.bytes) + len(p) - t.limit; over > 0 {
		t.lost += over
		t.bytes = append(t.bytes[:0], t.bytes[over:]...)
	}
	t.bytes = append(t.bytes, p...)
	return n, nil
}
