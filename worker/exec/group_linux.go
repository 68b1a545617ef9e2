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

// runGroup runs a command in its own process group, and kills the whole group before it returns.
// When ctx is done, it interrupts the command. It returns the processes that it killed because the
// command exited without waiting for them.
// As under cron, the background processes of a crontab entry that exits keep running.
//
// Invariant: the group is signalled only before its leader is reaped. Afterwards, the ID could
// belong to an unrelated process.
func (c Config) runGroup(ctx context.Context, cmd *exec.Cmd, watcher groupWatcher) (killed []string, err error) {
	// Pdeathsig kills the program when the thread that started it exits. Locking the thread ensures
	// that this happens only if the worker dies.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if a := c.account; a != nil {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: a.uid, Gid: a.gid, Groups: a.groups}
	}
	release, err := holdInput(cmd)
	if err != nil {
		return nil, err
	}
	defer release()
	lifeline, err := newLifeline()
	if err != nil {
		return nil, err
	}
	defer lifeline.close()

	if err := programs.start(cmd); err != nil {
		return nil, err
	}
	pid := cmd.Process.Pid
	if !c.Crontab { // as under cron, its jobs outlive the worker
		lifeline.attach(pid)
	}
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
		killed = c.finishGroup(pid, watcher)
	case <-ctx.Done():
		if errors.Is(context.Cause(ctx), steps.ErrSuspended) {
			break // a script could trap SIGTERM and continue
		}
		interrupt(pid, exited, time.Now().Add(c.KillAfter))
	}
	_ = syscall.Kill(-pid, syscall.SIGKILL) // kills the program and any processes that it left running
	<-exited
	return killed, programs.wait(cmd)
}

// finishGroup lets the readers in a group finish after its leader has exited. It lists the processes
// that did not finish as "name (PID)", without the spared ones and their descendants.
func (c Config) finishGroup(leader int, watcher groupWatcher) (names []string) {
	if len(groupProcesses(leader)) == 0 {
		return nil
	}
	if exitFailed(leader) {
		watcher.failed()
	}
	unfinished := awaitReaders(leader, time.Now().Add(c.KillAfter))
	maps.Copy(unfinished, groupProcesses(leader))

	spared := watcher.spared()
	isSpared := func(p *process) bool { return slices.Contains(spared, p.pid) }
	for _, pid := range slices.Sorted(maps.Keys(unfinished)) {
		if !slices.ContainsFunc(unfinished.ancestry(pid), isSpared) {
			names = append(names, fmt.Sprintf("%s (%d)", unfinished[pid].name, pid))
		}
	}
	return names
}

// awaitExit waits for a child process to exit, without reaping it.
func awaitExit(pid int) {
	for errors.Is(unix.Waitid(unix.P_PID, pid, nil, unix.WEXITED|unix.WNOWAIT, nil), unix.EINTR) {
	}
}
