package exec

import (
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

// jobGrace is how long a wait lets other jobs of the script run without a step command.
const jobGrace = 5 * time.Second

// process is a snapshot of one process of a script.
type process struct {
	pid, parent   int
	group         int
	name          string
	running       bool
	executed      bool   // it has called exec since it was forked
	stdin, stdout string // such as /dev/null or pipe:[123]
}

// processes are by ID.
type processes map[int]*process

// ancestry returns a process and its ancestors in the list, nearest first.
func (all processes) ancestry(pid int) (line []*process) {
	for p := all[pid]; p != nil && len(line) < len(all); p = all[p.parent] {
		line = append(line, p)
	}
	return line
}

// descendants returns the IDs of a process's descendants, each before its children.
func (all processes) descendants(root int) []int {
	generation := map[int]int{} // 1 for a child of root
	for pid := range all {
		if n := slices.Index(all.ancestry(pid), all[root]); n > 0 {
			generation[pid] = n
		}
	}
	return slices.SortedFunc(maps.Keys(generation), func(a, b int) int { return generation[a] - generation[b] })
}

// jobs tracks the step commands of a script, to tell whether its other jobs are still working.
type jobs struct {
	mu       sync.Mutex // guards what follows
	leader   int        // of the script's process group
	commands map[int]*command
	// candidates are the background processes of 'rowlock step candidate'.
	candidates []int
	broken     map[string]error // by pipe; see breakPipes
}

func (j *jobs) started(leader int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.leader = leader
}

// enter returns the caller for a step command, which must leave when it ends.
func (j *jobs) enter(pid int) *command {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.commands == nil {
		j.commands = map[int]*command{}
	}
	j.commands[pid] = &command{jobs: j, pid: pid}
	return j.commands[pid]
}

// snapshot returns the script's processes, and the step commands that cannot continue by themselves,
// including c. Another active command is not among them even while the journal has no operation for
// it: it is about to begin one, or to get its response.
func (c *command) snapshot() (all processes, blocked []int) {
	c.mu.Lock()
	leader := c.leader
	commands := slices.Collect(maps.Keys(c.commands))
	for pid, other := range c.commands {
		if pid == c.pid || other.state != active || slices.Contains(c.candidates, pid) {
			blocked = append(blocked, pid)
		}
	}
	c.mu.Unlock()

	all = groupProcesses(leader)
	for _, pid := range commands { // timeout(1) and job control start new groups
		for all != nil && all[pid] == nil && pid > 1 && pid != os.Getpid() {
			p := readProcess(pid)
			if p == nil {
				break
			}
			all[pid] = p
			pid = p.parent
		}
	}
	return all, blocked
}

// command is one 'rowlock step' process.
type command struct {
	*jobs
	pid   int          // 0 if unknown
	state commandState // guarded by mu
	input string       // the pipe that its running program reads, if any; guarded by mu
}

func (c *command) markCandidate() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.candidates = append(c.candidates, c.pid)
}

func (j *jobs) candidatePIDs() []int {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.candidates)
}

func (c *command) leave() {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.commands, c.pid)
}

// patience implements journal.Patience. It looks twice, because a snapshot is not atomic and can
// miss a job that is between two programs.
func (c *command) patience() time.Duration {
	for range 2 {
		if c.working() {
			return jobGrace
		}
	}
	return 0
}

// working reports whether the script has a process that is not waiting for a blocked step command,
// as its ancestor or through a pipe.
func (c *command) working() bool {
	all, blocked := c.snapshot()
	var idle []*process
	for _, pid := range blocked {
		line := all.ancestry(pid)
		if len(line) > 0 && slices.ContainsFunc(line[1:], func(p *process) bool { return p.running }) {
			return true
		}
		idle = append(idle, line...)
	}
	for ; len(idle) > 0; idle = idle[1:] {
		delete(all, idle[0].pid)
		for pid, p := range all {
			if piped(idle[0], p) || piped(p, idle[0]) {
				idle = append(idle, p)
				delete(all, pid)
			}
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(all) > 0 || exitFailed(c.leader) // a suspension must not overtake the error of a script that has just exited
}

func piped(from, to *process) bool {
	return from.stdout == to.stdin && strings.HasPrefix(to.stdin, "pipe:")
}

// signalChildren sends a signal to the program that a step command is running, and to its
// descendants, except those that have left the session with setsid. It reports whether the program
// has started.
//
// Invariant: a parent gets the signal before its children. A shell whose child ended first would
// start its next command, or exit without running its trap.
func (c *command) signalChildren(signal os.Signal) bool {
	all := sessionProcesses(c.pid)
	pids := all.descendants(c.pid)
	// Before Go starts its first program, it forks a short-lived child to test the kernel's support
	// for pidfd.
	if !slices.ContainsFunc(pids, func(pid int) bool { return all[pid].executed }) {
		return false
	}
	for _, pid := range pids {
		if p, err := os.FindProcess(pid); err == nil {
			_ = p.Signal(signal) // fails only if it has exited
			_ = p.Release()
		}
	}
	return true
}
