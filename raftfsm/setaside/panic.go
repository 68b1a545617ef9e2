package setaside

import (
	"fmt"
	"runtime/debug"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/task"
)

// Remedy tells an operator what to do about a PanicError in a member's log.
const Remedy = "stop all members and run 'rowlock cluster set-aside' on each (see " +
	"https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/failing-entry.md)"

// PanicError reports that applying a log entry panicked. The machine is partly modified and must be
// discarded.
type PanicError struct {
	Index, Term uint64
	// Position identifies the command that panicked, counted from 1. It is 0 if the panic occurred
	// outside any command.
	Position int
	// Commands summarizes each command of the entry, without payloads, results or error texts.
	Commands []string
	// Task is the last task that the command changed, or 0.
	Task task.ID
	// Value is the argument of the panic, and Stack is its stack trace.
	Value, Stack string
}

// Error names the entry, the offending command and the entry's other commands.
func (e *PanicError) Error() string {
	text := fmt.Sprintf("log entry %d of term %d panics", e.Index, e.Term)
	if e.Position > 0 {
		text += fmt.Sprintf(" in command %d of %d, %s", e.Position, len(e.Commands), e.Commands[e.Position-1])
	}
	if e.Task != 0 {
		text += ", at task " + e.Task.String()
	}
	text += ": " + e.Value
	if e.Position == 0 || len(e.Commands) > 1 {
		text += "; commands in the entry: " + abbreviate(len(e.Commands), maxCommands, func(i int) string { return e.Commands[i] })
	}
	return text
}

// Apply applies a command entry like task.Machine.Apply, but returns a *PanicError instead of
// panicking.
func Apply(m *task.Machine, l *raft.Log, want bool) ([]task.Result, task.Effects, error) {
	return apply(m, l, want, nil)
}

func apply(m *task.Machine, l *raft.Log, want bool, intercept task.Interceptor) (_ []task.Result, _ task.Effects, err error) {
	defer func() {
		if value := recover(); value != nil {
			err = newPanicError(m, l, value)
		}
	}()
	if kind := injectedKind.Load(); kind != nil {
		intercept = withFault(m, *kind, intercept)
	}
	m.BeginEntry(l.Index)
	return m.ApplyIntercepted(l.Term, l.Data, want, intercept)
}

func newPanicError(m *task.Machine, l *raft.Log, value any) (e *PanicError) {
	e = &PanicError{Index: l.Index, Term: l.Term, Value: fmt.Sprint(value), Stack: string(debug.Stack())}
	defer func() { _ = recover() }() // the decoder itself may be what panics
	_, commands, _ := task.ReadEntry(l.Data)
	for _, c := range commands {
		e.Commands = append(e.Commands, describe(c))
	}
	e.Position, e.Task = m.Applying()
	return e
}

// injectedKind is process-wide because the bug that it simulates is in the binary: it affects
// members and offline tools alike.
var injectedKind atomic.Pointer[string]

// InjectPanic simulates a bug for tests. Until undo is called, a command panics if the last task
// that it changed has the given kind and is pending. The panic occurs after the command has
// modified the machine.
func InjectPanic(kind string) (undo func()) {
	injectedKind.Store(&kind)
	return func() { injectedKind.Store(nil) }
}

func withFault(m *task.Machine, kind string, next task.Interceptor) task.Interceptor {
	return func(position int, c task.Command, execute func(task.Command) task.Result) (r task.Result) {
		if next == nil {
			r = execute(c)
		} else {
			r = next(position, c, execute)
		}
		if _, id := m.Applying(); id != 0 {
			if t, ok := m.View().Task(id); ok && t.Kind == kind && t.State == task.Pending {
				panic("injected fault")
			}
		}
		return r
	}
}
