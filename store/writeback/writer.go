package writeback

import "os"

// step is the number of bytes for which writeback is started at a time. About twice as many may be
// unwritten in memory.
const step = 1 << 20

// Writer writes a file sequentially. It is not safe for concurrent use, and does not close the file.
type Writer struct {
	file  *os.File
	at    int64 // offset of the next byte
	begun int64 // offset up to which writeback has been started
}

// New returns a Writer for file, whose current offset must be at. Nothing else may write to the file.
func New(file *os.File, at int64) *Writer { return &Writer{file: file, at: at, begun: at} }

// Write writes b, and blocks if the disk has fallen behind.
func (w *Writer) Write(b []byte) (int, error) {
	n, err := w.file.Write(b)
	w.at += int64(n)
	if err != nil || w.at-w.begun < step {
		return n, err
	}
	begun := w.begun
	w.begun = w.at
	return n, flush(w.file, max(begun-step, 0), begun, w.at)
}
