package exec

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rowlock/rowlock/worker/steps"
)

// runGroup runs a command in its own process group, and kills the whole group before it returns. When ctx is done, the group receives
// SIGTERM and, after killAfter, SIGKILL. runGroup returns the processes that it killed because the command exited without waiting for them.
//
// Invariant: the group is signalled only before its leader is reaped. Afterwards, the ID could belong to an unrelated process.
func runGroup(ctx context.Context, cmd *exec.Cmd, killAfter time.Duration) (killed []string, err error) {
	// Pdeathsig kills the program when the thread that started it exits. Locking the thread ensures that this happens only if the worker
	// dies.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	pid := cmd.Process.Pid
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		awaitExit(pid)
	}()
	select {
	case <-exited:
		killed = groupMembers(pid)
	case <-ctx.Done():
		if errors.Is(context.Cause(ctx), steps.ErrSuspended) {
			break // a script could trap SIGTERM and continue
		}
		_ = syscall.Kill(-pid, syscall.SIGTERM) // cannot fail: the leader exists, at least as a zombie
		timer := time.NewTimer(killAfter)
		defer timer.Stop()
		select {
		case <-exited:
		case <-timer.C:
		}
	}
	_ = syscall.Kill(-pid, syscall.SIGKILL) // kills the program and any processes that it left running
	<-exited
	return killed, cmd.Wait()
}

// groupMembers lists the live processes of a group other than its leader, as "name (PID)". The list is empty if /proc is not mounted.
func groupMembers(leader int) (members []string) {
	proc, err := os.Open("/proc")
	if err != nil {
		return nil
	}
	defer proc.Close()
	entries, _ := proc.Readdirnames(0) // a partial list only shortens the warning
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry)
		if err != nil || pid == leader {
			continue
		}
		if group, err := syscall.Getpgid(pid); err != nil || group != leader {
			continue
		}
		stat, _ := os.ReadFile("/proc/" + entry + "/stat") // "PID (name) state …", or empty if the process has exited
		start, end := bytes.IndexByte(stat, '('), bytes.LastIndexByte(stat, ')')
		if start >= 0 && end > start && !bytes.HasPrefix(stat[end:], []byte(") Z")) {
			members = append(members, fmt.Sprintf("%s (%d)", stat[start+1:end], pid))
		}
	}
	return members
}

// awaitExit waits for a child process to exit, without reaping it.
func awaitExit(pid int) {
	for errors.Is(unix.Waitid(unix.P_PID, pid, nil, unix.WEXITED|unix.WNOWAIT, nil), unix.EINTR) {
	}
}
