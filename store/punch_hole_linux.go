package store

import (
	"os"

	"golang.org/x/sys/unix"
)

// punchHole returns the bytes of file in [from, to) to the file system. It ignores errors, after
// which the space simply stays allocated.
func punchHole(file *os.File, from, to int64) {
	raw, err := file.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) {
		_ = unix.Fallocate(int(fd), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, from, to-from)
	})
}
