package exec

import (
	"os"
	"os/exec"
	"os/signal"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// programs records the children whose exit status a handler waits for. Children belong to the
// process, so there is one record.
var programs = children{reaped: make(chan struct{}, 1)}

type children struct {
	// starting is held for reading until a new child is in own, and for writing while an orphan is
	// reaped. A program that exits at once is therefore never taken for an orphan. KillPrograms
	// never releases it, so that no handler starts or reaps a program afterward.
	starting sync.RWMutex
	own      sync.Map      // *exec.Cmd by process ID
	reaped   chan struct{} // signalled when a handler has reaped its program
}

func (c *children) start(cmd *exec.Cmd) error {
	c.starting.RLock()
	defer c.starting.RUnlock()
	if err := cmd.Start(); err != nil {
		return err
	}
	c.own.Store(cmd.Process.Pid, cmd)
	return nil
}

// wait reaps a program that has exited.
func (c *children) wait(cmd *exec.Cmd) error {
	c.starting.RLock()
	defer c.starting.RUnlock()
	pid := cmd.Process.Pid
	err := cmd.Wait()
	c.own.CompareAndDelete(pid, cmd) // a new program may already have the ID
	select {
	case c.reaped <- struct{}{}:
	default:
	}
	return err
}

// ReapOrphans reaps the processes that this process adopts as process 1 of a container or as a
// subreaper, until stop is called. In any other process it does nothing. It never takes the exit
// status of a handler's program.
//
// A child that other code has started, for example with os/exec, cannot be told from an orphan. If
// such a child is in the caller's process group, its owner has the time given by patience to wait
// for it.
func ReapOrphans(patience time.Duration) (stop func()) {
	if !adoptsOrphans() {
		return func() {}
	}
	exits := make(chan os.Signal, 1)
	quit := make(chan struct{})
	done := make(chan struct{})
	signal.Notify(exits, syscall.SIGCHLD)
	go func() {
		defer close(done)
		for r := (reaper{patience: patience}); ; {
			select {
			case <-r.reapAll():
			case <-exits:
			case <-programs.reaped:
			case <-quit:
				return
			}
		}
	}()
	return func() {
		signal.Stop(exits)
		close(quit)
		<-done
	}
}

func adoptsOrphans() bool {
	var subreaper int32
	//nolint:gosec // prctl writes through the pointer
	_, _, errno := syscall.Syscall(syscall.SYS_PRCTL, unix.PR_GET_CHILD_SUBREAPER, uintptr(unsafe.Pointer(&subreaper)), 0)
	return os.Getpid() == 1 || (errno == 0 && subreaper != 0)
}

// recheckSpared is the interval at which a spared zombie is checked. No signal says that its owner
// has reaped it.
const recheckSpared = 20 * time.Millisecond

type reaper struct {
	patience time.Duration
	spared   int // the zombie that may belong to other code
	until    time.Time
}

// reapAll reaps zombies until none is left or the next belongs to somebody else, because the system
// reports only one at a time. The result fires when it is time to look again, and may be nil.
func (r *reaper) reapAll() <-chan time.Time {
	programs.starting.Lock()
	defer programs.starting.Unlock()
	for pid := nextZombie(); pid != 0; pid = nextZombie() {
		if _, own := programs.own.Load(pid); own {
			return nil
		}
		if group, err := syscall.Getpgid(pid); err == nil && group == syscall.Getpgrp() {
			if pid != r.spared {
				r.spared = pid
				r.until = time.Now().Add(r.patience)
			}
			if time.Now().Before(r.until) {
				return time.After(recheckSpared)
			}
		}
		_, _ = syscall.Wait4(pid, nil, syscall.WNOHANG, nil) // fails only if its owner was faster
	}
	r.spared = 0
	return nil
}

// nextZombie returns a child that has exited, without reaping it, or 0.
func nextZombie() int {
	// childInfo is the start of siginfo_t for SIGCHLD. The union that begins with the process ID is
	// aligned like a pointer.
	type childInfo struct {
		_   [3]int32
		_   [0]uintptr
		pid int32
	}
	var info unix.Siginfo
	if unix.Waitid(unix.P_ALL, 0, &info, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil) != nil {
		return 0
	}
	return int((*childInfo)(unsafe.Pointer(&info)).pid) //nolint:gosec // unix.Siginfo does not expose the union
}
