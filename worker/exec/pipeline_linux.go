package exec

import (
	"os"
	"slices"
	"strings"
	"time"
)

// pipesFedBy returns the pipes whose data all comes from one process: its standard output, unless
// another process can write to that, and likewise the rest of its pipeline.
func pipesFedBy(source int) (pipes []string) {
	if p := readProcess(source); p == nil || !strings.HasPrefix(p.stdout, "pipe:") {
		return nil
	}
	all := settledSession(source)
	writers := map[string][]*process{}
	for pid, p := range all {
		for _, d := range descriptors(pid) {
			if d.writes && strings.HasPrefix(d.target, "pipe:") {
				writers[d.target] = append(writers[d.target], p)
			}
		}
	}

	isOther := func(p *process) bool { return p.pid != source && !slices.Contains(pipes, p.stdin) }
	for more := true; more; {
		more = false
		for pipe, list := range writers {
			if !slices.ContainsFunc(list, isOther) {
				pipes = append(pipes, pipe)
				delete(writers, pipe)
				more = true
			}
		}
	}
	return pipes
}

// settledSession returns the processes in a member's session, except the worker, once the shell has
// connected the member's pipeline. Until then, an ancestor or a subshell is runnable.
func settledSession(member int) processes {
	snapshot := func() processes {
		all := sessionProcesses(member)
		delete(all, os.Getpid())
		return all
	}
	pollUntil(time.Now().Add(maxPlumbingTime), func() bool {
		all := snapshot()
		line := all.ancestry(member)
		for _, p := range all {
			isShell := slices.Contains(line, p) || (!p.executed && slices.Contains(line, all[p.parent]))
			if isShell && p.running && p.pid != member {
				return false
			}
		}
		return true
	})
	return snapshot() // the last one can miss a child that was forked meanwhile
}
