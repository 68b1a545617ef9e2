package process

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Never makes KillBefore trace a process without killing it.
const Never = -1

// ErrNoTrace means that this machine doesn't let a process trace its children.
var ErrNoTrace = errors.New("processes can't be traced here")

// Traced is the result of KillBefore.
type Traced struct {
	Killed         bool // the process reached the requested change and was killed
	Code           int  // the exit code, or -1 if a signal killed the process
	Stdout, Stderr string
	Changes        []Change // the changes that the process made, in order
}

// Change is a system call that changes a file or a directory.
type Change struct {
	Call string
	Path string // the file that is written; set only for calls that take a file descriptor
}

// KillBefore runs the binary and kills it just before its nth change to the file system, counting from 0. Varying n produces every disk
// state that SIGKILL can leave. An fsync does not count as a change, because written data survives a kill whether or not it was synced.
// KillBefore returns ErrNoTrace if the machine forbids tracing.
func KillBefore(ctx context.Context, binary string, o Options, n int) (*Traced, error) {
	type end struct {
		traced *Traced
		err    error
	}
	ended := make(chan end, 1)
	go func() {
		runtime.LockOSThread()         // ptrace accepts requests only from the tracing thread
		defer runtime.UnlockOSThread() // a locked thread exits with its goroutine, which would kill all processes that it has started
		traced, err := trace(ctx, binary, o, n)
		ended <- end{traced, err}
	}()
	e := <-ended
	return e.traced, e.err
}

// trace starts the process and traces it until it exits.
func trace(ctx context.Context, binary string, o Options, n int) (*Traced, error) {
	stdout, stderr := NewLog(), NewLog()
	var copies sync.WaitGroup
	files := []uintptr{0, 0, 0}
	var ends []*os.File
	pipe := func(to *Log) (uintptr, error) {
		r, w, err := os.Pipe()
		if err != nil {
			return 0, err
		}
		ends = append(ends, w)
		copies.Go(func() {
			defer r.Close()
			_, _ = io.Copy(to, r)
		})
		return w.Fd(), nil
	}
	null, err := os.Open(os.DevNull)
	if err != nil {
		return nil, err
	}
	defer null.Close()
	files[0] = null.Fd()
	var err1, err2 error
	files[1], err1 = pipe(stdout)
	files[2], err2 = pipe(stderr)
	shut := func() {
		for _, w := range ends {
			w.Close()
		}
	}
	if err := errors.Join(err1, err2); err != nil {
		shut()
		return nil, err
	}
	attributes := attributes()
	attributes.Ptrace, attributes.Setpgid = true, true
	pid, err := syscall.ForkExec(binary, append([]string{binary}, o.Args...), &syscall.ProcAttr{
		Dir: o.Dir, Env: environment(o.Env), Files: files, Sys: attributes,
	})
	shut()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoTrace, err)
	}
	stop := context.AfterFunc(ctx, func() { _ = syscall.Kill(pid, syscall.SIGKILL) })
	defer stop()
	t := tracer{pid: pid, n: n, known: map[int]bool{pid: true}}
	err = t.run()
	copies.Wait()
	t.Stdout, t.Stderr = stdout.String(), stderr.String()
	return &t.Traced, errors.Join(err, context.Cause(ctx))
}

// tracer traces the threads of a process.
type tracer struct {
	Traced
	pid, n int
	known  map[int]bool // threads that have stopped at least once
}

// run handles ptrace stops until the process exits.
func (t *tracer) run() error {
	var status syscall.WaitStatus
	if _, err := syscall.Wait4(t.pid, &status, syscall.WALL, nil); err != nil || !status.Stopped() {
		return fmt.Errorf("%w: %w: status %x", ErrNoTrace, err, status)
	}
	const options = syscall.PTRACE_O_TRACESYSGOOD | syscall.PTRACE_O_TRACECLONE | unix.PTRACE_O_EXITKILL
	if err := syscall.PtraceSetOptions(t.pid, options); err != nil {
		return errors.Join(fmt.Errorf("%w: %w", ErrNoTrace, err), syscall.Kill(t.pid, syscall.SIGKILL))
	}
	_ = syscall.PtraceSyscall(t.pid, 0) // fails if the process has died, which the next wait reports
	for {
		// Wait only for this process group, because the test has other children.
		id, err := syscall.Wait4(-t.pid, &status, syscall.WALL, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
		case err != nil:
			return fmt.Errorf("wait for the traced process: %w", err)
		case status.Stopped():
			_ = syscall.PtraceSyscall(id, t.stopped(id, status.StopSignal()))
		case id == t.pid:
			t.Code = -1
			if status.Exited() {
				t.Code = status.ExitStatus()
			}
			return nil
		}
	}
}

// stopped handles a thread's stop, and returns the signal to deliver when the thread continues.
func (t *tracer) stopped(id int, signal syscall.Signal) int {
	first := !t.known[id]
	t.known[id] = true
	switch {
	case signal == syscall.SIGTRAP|0x80:
		if c, ok := change(t.pid, id); ok && !t.Killed {
			if len(t.Changes) == t.n {
				t.Killed = true
				_ = syscall.Kill(t.pid, syscall.SIGKILL)
			} else {
				t.Changes = append(t.Changes, c)
			}
		}
		return 0
	case signal == syscall.SIGTRAP, first && signal == syscall.SIGSTOP: // a clone event, or the first stop of a new thread
		return 0
	}
	return int(signal)
}

// syscallInfo is Linux's struct ptrace_syscall_info, with the fields for a system call entry.
type syscallInfo struct {
	op   uint8
	_    [3]uint8
	_    uint32
	_, _ uint64
	nr   uint64
	args [6]uint64
	_    [2]uint64
}

const (
	getSyscallInfo = 0x420e // PTRACE_GET_SYSCALL_INFO, since Linux 5.3
	atEntry        = 1      // PTRACE_SYSCALL_INFO_ENTRY
)

// changing lists the system calls that change the file system by path. openat counts only with O_CREAT.
var changing = map[uint64]string{
	unix.SYS_OPENAT: "create", unix.SYS_RENAMEAT: "rename", unix.SYS_RENAMEAT2: "rename", unix.SYS_UNLINKAT: "remove",
	unix.SYS_MKDIRAT: "mkdir", unix.SYS_LINKAT: "link", unix.SYS_TRUNCATE: "truncate",
}

// writing lists the system calls that change an open file, with the index of the descriptor argument.
var writing = map[uint64]struct {
	call string
	file int
}{
	unix.SYS_WRITE: {"write", 0}, unix.SYS_PWRITE64: {"write", 0}, unix.SYS_WRITEV: {"write", 0}, unix.SYS_PWRITEV: {"write", 0},
	unix.SYS_FTRUNCATE: {"truncate", 0}, unix.SYS_FALLOCATE: {"truncate", 0},
	unix.SYS_COPY_FILE_RANGE: {"write", 2}, unix.SYS_SENDFILE: {"write", 0}, unix.SYS_SPLICE: {"write", 2},
}

// change reports whether a thread is about to change a file, and returns the change.
func change(pid, id int) (Change, bool) {
	var info syscallInfo
	_, _, errno := syscall.Syscall6(syscall.SYS_PTRACE, getSyscallInfo, uintptr(id), unsafe.Sizeof(info), uintptr(unsafe.Pointer(&info)), 0, 0)
	if errno != 0 || info.op != atEntry {
		return Change{}, false
	}
	if call, ok := changing[info.nr]; ok {
		return Change{Call: call}, info.nr != unix.SYS_OPENAT || info.args[2]&syscall.O_CREAT != 0
	}
	w, ok := writing[info.nr]
	if !ok {
		return Change{}, false
	}
	path, err := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", pid, info.args[w.file]))
	return Change{Call: w.call, Path: path}, err == nil && filepath.IsAbs(path) && !strings.HasPrefix(path, "/dev/") && !strings.HasPrefix(path, "/proc/")
}

// Moments returns the values of n that are worth passing to KillBefore, in ascending order. It includes every change, except that it keeps
// only one in eight consecutive writes to the same file. The last value is the total number of changes.
func (t *Traced) Moments() []int {
	var moments []int
	run := 0
	for i, c := range t.Changes {
		if i > 0 && c.Call == "write" && c == t.Changes[i-1] {
			if run++; run%8 != 0 {
				continue
			}
		} else {
			run = 0
		}
		moments = append(moments, i)
	}
	return append(moments, len(t.Changes))
}

// traceTimeout limits CanTrace.
const traceTimeout = 10 * time.Second

// CanTrace returns nil if KillBefore works on this machine.
func CanTrace(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, traceTimeout)
	defer cancel()
	_, err := KillBefore(ctx, "/bin/true", Options{}, Never)
	return err
}
