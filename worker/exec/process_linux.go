package exec

import (
	"net"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// groupProcesses lists the live processes of a group. The list is empty if /proc is not mounted.
func groupProcesses(leader int) processes {
	return listProcesses(func(pid int) bool {
		group, err := syscall.Getpgid(pid)
		return err == nil && group == leader
	})
}

// sessionProcesses lists the live processes in the same session as member. This includes programs
// such as timeout(1), which start their own process group.
func sessionProcesses(member int) processes {
	wanted, err := unix.Getsid(member)
	if err != nil {
		return nil
	}
	return listProcesses(func(pid int) bool {
		session, err := unix.Getsid(pid)
		return err == nil && session == wanted
	})
}

// allProcesses lists all live processes except the worker.
func allProcesses() processes {
	return listProcesses(func(pid int) bool { return pid != os.Getpid() })
}

func listProcesses(wanted func(pid int) bool) processes {
	proc, err := os.Open("/proc")
	if err != nil {
		return nil
	}
	defer proc.Close()
	entries, _ := proc.Readdirnames(0) // a process that is missing only counts as ended
	members := processes{}
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry)
		if err != nil || !wanted(pid) {
			continue
		}
		if p := readProcess(pid); p != nil {
			members[pid] = p
		}
	}
	return members
}

// readProcess returns nil if the process has ended.
func readProcess(pid int) *process {
	const flagsField = 9 - 3 // see proc_pid_stat(5)
	const forkNoExec = 0x40  // PF_FORKNOEXEC in linux/sched.h
	name, fields := readStat(pid)
	if len(fields) <= flagsField || fields[0] == "Z" {
		return nil
	}
	p := &process{pid: pid, name: name, running: fields[0] == "R" || fields[0] == "D"}
	p.parent, _ = strconv.Atoi(fields[1])
	p.group, _ = strconv.Atoi(fields[2])
	flags, _ := strconv.ParseUint(fields[flagsField], 10, 64)
	p.executed = flags&forkNoExec == 0
	p.stdin, _ = os.Readlink("/proc/" + strconv.Itoa(pid) + "/fd/0") // empty if it is closed
	p.stdout, _ = os.Readlink("/proc/" + strconv.Itoa(pid) + "/fd/1")
	return p
}

// readStat parses "PID (name) state parent …". fields starts with the state.
func readStat(pid int) (name string, fields []string) {
	stat, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat") // empty if the process has exited
	_, rest, _ := strings.Cut(string(stat), "(")
	name, rest, ok := strings.CutLast(rest, ")")
	if !ok {
		return "", nil
	}
	return name, strings.Fields(rest)
}

// exitFailed reports whether a child that has not been reaped yet ended with an error.
func exitFailed(pid int) bool {
	const exitCode = 52 - 3 // see proc_pid_stat(5)
	_, fields := readStat(pid)
	return len(fields) > exitCode && fields[exitCode] != "0"
}

// grow adds candidates until belongs accepts no more. belongs may depend on what has been added.
func (all processes) grow(candidates processes, belongs func(*process) bool) {
	for more := true; more; {
		more = false
		for pid, p := range candidates {
			if all[pid] == nil && belongs(p) {
				all[pid] = p
				more = true
			}
		}
	}
}

// pollUntil waits for a condition on processes that are not the worker's children, or for a deadline.
func pollUntil(deadline time.Time, holds func() bool) {
	const maxPause = 50 * time.Millisecond
	pause := time.Millisecond
	for !holds() && time.Now().Before(deadline) {
		<-time.After(min(pause, time.Until(deadline)))
		pause = min(2*pause, maxPause)
	}
}

// killTree kills the descendants of a process.
func killTree(root int) {
	killTogether(func() []int { return allProcesses().descendants(root) })
}

// killTogether kills the processes that list returns, which it calls until there are no new ones.
// It stops them all first, so that none sees the end of another one's output.
func killTogether(list func() []int) {
	stopped := map[int]bool{}
	for more := true; more; {
		more = false
		for _, pid := range list() {
			if !stopped[pid] && syscall.Kill(pid, syscall.SIGSTOP) == nil {
				stopped[pid] = true
				more = true
			}
		}
	}
	for pid := range stopped {
		_ = syscall.Kill(pid, syscall.SIGKILL) // fails only if it has exited
	}
}

// peerOf returns the process at the other end of a Unix socket, or 0.
func peerOf(conn net.Conn) (pid int) {
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return 0
	}
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			if peer, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
				pid = int(peer.Pid)
			}
		})
	}
	return pid
}
