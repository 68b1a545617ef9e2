package pages

import (
	"os"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// aheadStep is the number of bytes per read-ahead request.
const aheadStep = 4 << 20

// adviceStep is the most bytes that WillNeed requests in one call. The kernel ignores what exceeds
// the device's largest read, which is rarely smaller.
const adviceStep = 256 << 10

// WillNeed asks the kernel to start reading a part of a mapped file. It does not wait for the data.
func WillNeed(part []byte) {
	start := uintptr(unsafe.Pointer(unsafe.SliceData(part)))
	end := start + uintptr(len(part))
	if start == end {
		return
	}
	for at := start &^ uintptr(os.Getpagesize()-1); at < end; at += adviceStep {
		_, _, _ = unix.Syscall(unix.SYS_MADVISE, at, min(end-at, adviceStep), unix.MADV_WILLNEED) // only advice
	}
}

// readAhead asks the kernel to read f sequentially in the background, until stop is called. The
// pages of a tree are scattered over the file, so with a cold cache, as after a reboot, reading
// them in tree order would take many times longer.
func readAhead(f *os.File, size int64) (stop func()) {
	done := make(chan struct{})
	var ahead sync.WaitGroup
	ahead.Go(func() {
		raw, err := f.SyscallConn()
		for at := int64(0); at < size && err == nil; at += aheadStep {
			select {
			case <-done:
				return
			default:
			}
			_ = raw.Control(func(fd uintptr) { err = unix.Fadvise(int(fd), at, aheadStep, unix.FADV_WILLNEED) })
		}
	})
	return func() {
		close(done)
		ahead.Wait()
	}
}
