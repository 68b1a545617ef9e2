package pages

import (
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// aheadStep is the number of bytes per read-ahead request.
const aheadStep = 4 << 20

// readAhead asks the kernel to read f sequentially in the background, until stop is called. The pages of a tree are scattered over the
// file, so with a cold cache, as after a reboot, reading them in tree order would take many times longer.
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
