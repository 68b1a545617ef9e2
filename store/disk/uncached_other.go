//go:build !linux

package disk

import (
	"errors"
	"io"
	"os"
)

// setDirect does nothing on this platform.
func setDirect(*os.File, bool) {}

// readDirect makes a plain read, which is short at the end of the file.
func readDirect(file *os.File, b []byte, offset int64) (int, error) {
	n, err := file.ReadAt(b, offset)
	if errors.Is(err, io.EOF) {
		return n, nil
	}
	return n, err
}
