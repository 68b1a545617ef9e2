package disk

import (
	"io"
	"io/fs"
	"os"
	"unsafe"
)

const (
	// directAlignment is the unit of the offsets, sizes and buffers of direct reads.
	directAlignment = 4 << 10
	// An Uncached reads between minWindow and maxWindow bytes at a time. A disk takes about as long
	// for minWindow as for one page, and writes to the file may wait for a read of maxWindow.
	minWindow, maxWindow = 64 << 10, 256 << 10
)

// Uncached reads a file from its disk, bypassing the operating system's cache, where a good copy
// can hide damage until the next reboot. It uses plain reads if the system has no direct ones.
//
// It keeps the bytes of its last read from the disk, so it may miss a later write. It is not safe
// for concurrent use.
type Uncached struct {
	file   *os.File
	buffer []byte // aligned
	window []byte // the part of buffer that the last read has filled
	start  int64  // offset of window in the file
}

// OpenUncached opens a file for reading.
func OpenUncached(path string) (*Uncached, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	setDirect(file, true)

	buffer := make([]byte, maxWindow+directAlignment)
	misaligned := int(uintptr(unsafe.Pointer(unsafe.SliceData(buffer))) % directAlignment)
	return &Uncached{file: file, buffer: buffer[directAlignment-misaligned:][:maxWindow]}, nil
}

// ReadAt implements io.ReaderAt, except for concurrent calls.
func (u *Uncached) ReadAt(b []byte, offset int64) (n int, err error) {
	for n < len(b) {
		at := offset + int64(n)
		if !u.has(at) {
			if err := u.fill(at, len(b)-n); err != nil {
				return n, err
			}
		}
		n += copy(b[n:], u.window[at-u.start:])
	}
	return n, nil
}

func (u *Uncached) has(at int64) bool { return at >= u.start && at < u.start+int64(len(u.window)) }

// fill reads a window that includes the offset at, and as much as possible of size bytes from there.
func (u *Uncached) fill(at int64, size int) error {
	u.start = at - at%directAlignment
	size = min(max(size+int(at-u.start), minWindow), maxWindow)
	size += -size & (directAlignment - 1)

	n, err := readDirect(u.file, u.buffer[:size], u.start)
	u.window = u.buffer[:n]
	if err == nil && !u.has(at) {
		return io.EOF
	}
	return err
}

// Stat describes the file.
func (u *Uncached) Stat() (fs.FileInfo, error) { return u.file.Stat() }

// Close closes the file.
func (u *Uncached) Close() error { return u.file.Close() }
