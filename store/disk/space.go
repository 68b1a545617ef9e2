//go:build !windows

package disk

import (
	"errors"
	"syscall"
)

// unknownSize is the size assumed for a file system that reports none, as some network file systems
// do. Others report this same value.
const unknownSize = 1 << 50

// Space returns the number of bytes that an unprivileged process can still use on the file system
// of dir, and the number that it could use if the file system were empty. As in df, both exclude
// the blocks reserved for root. A file system that reports no size counts as large and empty, so
// only failed writes show that it is full.
func Space(dir string) (free, total uint64, err error) {
	var s syscall.Statfs_t
	for {
		err := syscall.Statfs(dir, &s)
		if err == nil {
			break
		}
		if !errors.Is(err, syscall.EINTR) { // calls on network file systems can be interrupted
			return 0, 0, err
		}
	}
	free, total = space(&s)
	return free, total, nil
}

func space(s *syscall.Statfs_t) (free, total uint64) {
	if s.Blocks == 0 {
		return unknownSize, unknownSize
	}
	unit := blockSize(s)
	return s.Bavail * unit, (s.Blocks - s.Bfree + s.Bavail) * unit
}
