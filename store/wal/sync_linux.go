package wal

import (
	"errors"
	"os"
	"syscall"
)

// datasync flushes the data of f to disk, together with the metadata that is needed to read it back.
func datasync(f *os.File) error {
	for {
		if err := syscall.Fdatasync(int(f.Fd())); !errors.Is(err, syscall.EINTR) {
			return err
		}
	}
}
