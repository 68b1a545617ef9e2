package largevalue

// Limit is the size limit of a result or a step's value, in bytes.
const Limit = 1 << 20

// Dropped is stored in place of a value that is too large or has no encoding. It is not JSON, and
// every SDK refuses to read it, so the text must not change.
const Dropped = "[dropped: the result could not be encoded]"

// IsDropped reports whether data stands for a value that was not stored.
func IsDropped(data []byte) bool { return string(data) == Dropped }

// Output collects what a program prints, in bounded memory. It holds all of it or, if it is longer
// than Limit, only its end.
//
// Invariant: it is longer than Limit if anything was discarded.
type Output []byte

// Write never fails, so the program is not blocked.
func (o *Output) Write(p []byte) (int, error) {
	*o = append(*o, p...)
	if len(*o) > 2*Limit {
		*o = append((*o)[:0], (*o)[len(*o)-Limit-1:]...)
	}
	return len(p), nil
}
