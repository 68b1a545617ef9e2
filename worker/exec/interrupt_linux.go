package exec

import (
	"slices"
	"syscall"
	"time"
)

// interrupt sends SIGTERM to the process groups of a program and its descendants. It waits until
// all their processes have exited or the deadline has passed, and then kills the groups.
//
// Waiting for the leader is not enough: it is usually the worker's /bin/sh, which dies at once.
func interrupt(leader int, exited <-chan struct{}, deadline time.Time) {
	f := family{leader: leader, groups: []int{leader}}
	f.refresh()
	f.signal(syscall.SIGTERM)

	pollUntil(deadline, f.hasEnded)
	select { // without /proc, only the leader is known
	case <-exited:
	case <-time.After(time.Until(deadline)):
	}
	f.signal(syscall.SIGKILL)
}

// KillPrograms kills the running programs of all handlers, with their descendants, for a process
// that is about to exit. It spares those under setsid, and the background jobs of crontab entries
// that have ended. The handlers then block forever, so the kill is not reported as a failure of a
// task or a step. It has an effect only on Linux.
func KillPrograms() {
	programs.starting.Lock()
	for pid := range programs.own.Range {
		leader, _ := pid.(int)
		f := family{leader: leader, groups: []int{leader}}
		f.signal(syscall.SIGSTOP) // so that it starts no further groups
		f.refresh()
		f.signal(syscall.SIGSTOP) // so that no process sees the end of another one's output
		f.signal(syscall.SIGKILL)
	}
}

// blockIfKilled never returns once KillPrograms has been called.
func blockIfKilled() {
	programs.starting.RLock()
	defer programs.starting.RUnlock()
}

// family tracks the process groups of a program and its descendants, such as those that timeout(1)
// and job control create. It excludes processes that have left the session with setsid.
//
// Invariant: a parent's group precedes its child's. A shell whose child got a signal first would
// start its next command.
type family struct {
	leader  int
	groups  []int
	members processes // as of the last refresh, so that orphaned members are still recognized
}

// refresh finds the current members and their groups.
func (f *family) refresh() {
	// The ID of a group that has ended can be reused.
	f.groups = slices.DeleteFunc(f.groups, func(group int) bool { return syscall.Kill(-group, 0) != nil })

	all := sessionProcesses(f.leader)
	workerGroup := syscall.Getpgrp()
	members := processes{}
	members.grow(all, func(p *process) bool {
		if slices.Contains(f.groups, p.group) {
			return true
		}
		related := members[p.parent] != nil || f.members[p.pid] != nil
		if !related || p.group == workerGroup {
			return false
		}
		f.groups = append(f.groups, p.group)
		return true
	})
	f.members = members
}

// hasEnded looks twice, because a snapshot can miss the child of a process that exits meanwhile.
func (f *family) hasEnded() bool {
	for range 2 {
		f.refresh()
		if len(f.members) > 0 {
			return false
		}
	}
	return true
}

func (f *family) signal(signal syscall.Signal) {
	for _, group := range f.groups {
		_ = syscall.Kill(-group, signal) // fails if it has ended or belongs to another user
	}
}
