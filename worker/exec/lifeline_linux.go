package exec

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// lifeline is a pipe through which the kernel kills a process group when the worker dies, even of
// SIGKILL. Pdeathsig alone would kill only the group's leader, which is usually a shell.
//
// When one end of a pipe closes, the kernel signals the owner of the other end. Only the worker has
// the ends, and they close in no defined order, so both have the group as their owner.
type lifeline [2]int

func newLifeline() (lifeline, error) {
	var l lifeline
	if err := unix.Pipe2(l[:], unix.O_CLOEXEC); err != nil {
		return l, fmt.Errorf("creating a pipe: %w", err)
	}
	return l, nil
}

// attach makes a group's life depend on the pipe. Errors are ignored, so that programs still run in
// a sandbox that lacks these calls.
func (l lifeline) attach(group int) {
	for _, end := range l {
		fd := uintptr(end)
		_, _ = unix.FcntlInt(fd, unix.F_SETOWN, -group)
		_, _ = unix.FcntlInt(fd, unix.F_SETSIG, int(unix.SIGKILL))
		_, _ = unix.FcntlInt(fd, unix.F_SETFL, unix.O_ASYNC)
	}
}

// close kills what remains of the attached group. The kernel refers to the group itself, so it
// never signals a later one with the same ID.
func (l lifeline) close() {
	for _, end := range l {
		_ = unix.Close(end) // nothing was written
	}
}
