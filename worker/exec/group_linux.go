package exec

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"runtime"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rowlock/rowlock/worker/steps"
)

// runGroup runs a command in its own process group, and kills the whole group before it returns. When ctx is done, the group receives
// SIGTERM and, after KillAfter, SIGKILL. runGroup returns the processes that it killed because the command exited without waiting for them.
// As under cron, the background processes of a crontab entry that exits keep running.
//
// Invariant: the group is signalled only before its leader is reaped. Afterwards, the ID could belong to an unrelated process.
func (c Config) runGroup(ctx context.Context, cmd *exec.Cmd, watcher groupWatcher) (killed []string, err error) {
	// Pdeathsig kills the program when the thread that started it exits. Locking the thread ensures that this happens only if the worker
	// dies.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if a := c.account; a != nil {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: a.uid, Gid: a.gid, Groups: a.groups}
	}
	if err := programs.start(cmd); err != nil {
		return nil, err
	}
	pid := cmd.Process.Pid
	watcher.started(pid)
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		awaitExit(pid)
	}()
	select {
	case <-exited:
		if c.Crontab {
			return nil, programs.wait(cmd)
		}
		if len(groupMembers(pid, nil)) > 0 {
			if exitFailed(pid) {
				watcher.failed()
			}
			killed = groupMembers(pid, watcher.spared())
		}
	case <-ctx.Done():
		if errors.Is(context.Cause(ctx), steps.ErrSuspended) {
			break // a script could trap SIGTERM and continue
		}
		_ = syscall.Kill(-pid, syscall.SIGTERM) // cannot fail: the leader exists, at least as a zombie
		timer := time.NewTimer(c.KillAfter)
		defer timer.Stop()
		select {
		case <-exited:
		case <-timer.C:
		}
	}
	_ = syscall.Kill(-pid, syscall.SIGKILL) // kills the program and any processes that it left running
	<-exited
	return killed, programs.wait(cmd)
}

// groupMembers lists the live processes of a group as "name (PID)", without its leader, the spared ones and their descendants. The list is
// empty if /proc is not mounted.
func groupMembers(leader int, spared []int) (members []string) {
	all := groupProcesses(leader)
	for _, pid := range slices.Sorted(maps.Keys(all)) {
		if pid != leader && !slices.ContainsFunc(all.ancestry(pid), func(p *process) bool { return slices.Contains(spared, p.pid) }) {
			members = append(members, fmt.Sprintf("%s (%d)", all[pid].name, pid))
		}
	}
	return members
}

// awaitExit waits for a child process to exit, without reaping it.
func awaitExit(pid int) {
	for errors.Is(unix.Waitid(unix.P_PID, pid, nil, unix.WEXITED|unix.WNOWAIT, nil), unix.EINTR) {
	}
}
