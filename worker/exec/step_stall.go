package exec

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/rowlock/rowlock/worker/internal/journal"
)

// A step is stalled while its input is piped from a step command that waits. It cannot end before
// that command does, so it does not delay the suspension. Its program is then killed before the
// rest of the script, and thus never sees the end of its input.

// The pause between two checks of a step's input. It grows, because each check reads all processes.
const minInputPoll, maxInputPoll = 50 * time.Millisecond, 2 * time.Second

// commandState is how a step command takes part in a suspension.
type commandState uint8

const (
	active  commandState = iota
	stalled              // its program is running, with input from a command that is waiting or paused
	waiting              // it may still continue in this attempt
	paused               // it stays blocked until the script is killed
)

func (c *command) set(state commandState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.state = state
}

func (c *command) is(state commandState) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state == state
}

// inState returns the processes of the commands that are in one of the states.
func (j *jobs) inState(states ...commandState) (pids []int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for pid, c := range j.commands {
		if slices.Contains(states, c.state) {
			pids = append(pids, pid)
		}
	}
	return pids
}

// stalls implements journal.Stalls.
func (c *command) stalls() int {
	c.set(waiting)
	return len(c.inState(stalled))
}

// feeds reports whether a process gets its input from one of the sources or from a shell that runs
// one, directly or through a pipeline.
func (all processes) feeds(sources []int, reader int) bool {
	var writers []*process
	for _, pid := range sources {
		writers = append(writers, all.ancestry(pid)...)
	}
	for seen := map[int]bool{}; len(writers) > 0; writers = writers[1:] {
		for pid, p := range all {
			if !seen[pid] && piped(writers[0], p) {
				if pid == reader {
					return true
				}
				seen[pid] = true
				writers = append(writers, p)
			}
		}
	}
	return false
}

// inputWatch follows whether a step whose program is running is stalled.
type inputWatch struct {
	command *command
	due     <-chan time.Time // when to call check; nil unless the input is a pipe from within the script
	pause   time.Duration
	stopped error // why the program is being killed, so that its outcome is void
}

func (c *command) watchInput() *inputWatch {
	c.mu.Lock()
	leader := c.leader
	c.mu.Unlock()
	w := &inputWatch{command: c, pause: minInputPoll}
	reader := readProcess(c.pid)
	script := readProcess(leader)
	if reader != nil && strings.HasPrefix(reader.stdin, "pipe:") && (script == nil || script.stdin != reader.stdin) {
		c.setInput(reader.stdin)
		w.due = time.After(w.pause)
	}
	return w
}

// check updates the command's state, and kills its program if the input's source is paused or has
// failed. It repeats that until end is called, because the program may not have started yet.
func (w *inputWatch) check() {
	c := w.command
	state := active
	w.stopped = cmp.Or(w.stopped, c.inputError())
	if sources := c.inState(waiting, paused); len(sources) > 0 {
		all := allProcesses()
		if all.feeds(c.inState(paused), c.pid) {
			w.stopped = journal.ErrStalled
		}
		if all.feeds(sources, c.pid) {
			state = stalled
		}
		w.pause = min(2*w.pause, maxInputPoll)
	}
	c.set(state)
	if w.stopped != nil {
		killTree(c.pid)
	}
	w.due = time.After(w.pause)
}

func (w *inputWatch) end() {
	w.command.setInput("")
	if w.command.is(stalled) {
		w.command.set(active)
	}
}
