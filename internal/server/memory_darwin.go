package server

import "golang.org/x/sys/unix"

// kernelMemory returns the machine's memory in bytes, or 0 if it is unknown.
func kernelMemory() int64 {
	n, _ := unix.SysctlUint64("hw.memsize") // 0 on error
	return int64(n)
}
