package disk

import "syscall"

// blockSize returns the unit of the block counts in s. Bsize is the preferred I/O size, which is
// larger on some network file systems.
func blockSize(s *syscall.Statfs_t) uint64 {
	if s.Frsize > 0 {
		return uint64(s.Frsize)
	}
	return uint64(s.Bsize)
}
