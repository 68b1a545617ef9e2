package chaos

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// slowDisks delays the fsyncs of unmodified binaries. A seccomp filter, which child processes inherit, suspends each fsync and fdatasync
// until this process lets it continue; see seccomp_unotify(2). It needs Linux 5.7, but not root.
type slowDisks struct {
	listener uintptr
	dir      string             // holds a directory for each member
	delays   [size]atomic.Int64 // in nanoseconds
	delayed  atomic.Int64       // counts the calls that were delayed
}

// suspendedCall is Linux's struct seccomp_notif.
type suspendedCall struct {
	id     uint64
	thread uint32
	_      [5]uint32
	args   [6]uint64
}

// newSlowDisks installs the filter. A filter cannot be removed, so it is served until the process exits, and only one call can succeed.
func newSlowDisks(dir string, fail func(error)) (*slowDisks, error) {
	dir, err := filepath.Abs(dir)
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	if err != nil {
		return nil, err
	}
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the system call
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FSYNC, Jt: 2},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	runtime.LockOSThread() // both system calls must come from one thread
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return nil, fmt.Errorf("prctl: %w", err)
	}
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_TSYNC | unix.SECCOMP_FILTER_FLAG_TSYNC_ESRCH
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return nil, fmt.Errorf("seccomp: %w", errno)
	}
	d := &slowDisks{listener: listener, dir: dir}
	go func() { fail(d.serve()) }()
	return d, nil
}

// setDelay adds delay to each later fsync of member i.
func (d *slowDisks) setDelay(i int, delay time.Duration) { d.delays[i].Store(int64(delay)) }

func (d *slowDisks) serve() error {
	for {
		var call suspendedCall
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, d.listener, unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&call)))
		if errors.Is(errno, unix.EINTR) || errors.Is(errno, unix.ENOENT) { // a signal interrupted this thread or the caller
			continue
		}
		if errno != 0 {
			return fmt.Errorf("%w: receive an fsync: %w", errHarness, errno)
		}
		if delay := d.delayOf(&call); delay > 0 {
			d.delayed.Add(1)
			time.AfterFunc(delay, func() { d.resume(call.id) })
		} else {
			d.resume(call.id)
		}
	}
}

func (d *slowDisks) delayOf(call *suspendedCall) time.Duration {
	for i := range size {
		if delay := d.delays[i].Load(); delay > 0 {
			path, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", call.thread, call.args[0])) // the caller may have been killed
			if strings.HasPrefix(path, filepath.Join(d.dir, name(i))) {
				return time.Duration(delay)
			}
		}
	}
	return 0
}

// resume lets the kernel execute a call. It has no effect if a signal has interrupted the caller, which then repeats the call.
func (d *slowDisks) resume(id uint64) {
	response := struct { // Linux's struct seccomp_notif_resp
		id, _    uint64
		_, flags uint32
	}{id: id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
	for errno := unix.EINTR; errors.Is(errno, unix.EINTR); {
		_, _, errno = unix.Syscall(unix.SYS_IOCTL, d.listener, unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&response)))
	}
}
