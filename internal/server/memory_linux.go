package server

import "golang.org/x/sys/unix"

// kernelMemory returns the machine's memory in bytes, or 0 if it is unknown. It works where
// /proc/meminfo is hidden, as under systemd's ProcSubset=pid or in a chroot.
func kernelMemory() int64 {
	var info unix.Sysinfo_t
	if unix.Sysinfo(&info) != nil {
		return 0
	}
	return int64(info.Totalram) * int64(info.Unit)
}
