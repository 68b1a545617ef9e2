package workertest

import (
	"fmt"

	"github.com/rowlock/rowlock/client"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// Retry changes the journal as client.Client.Retry does for a dead letter. The next run tries a
// timed-out wait, a failed step or a failed child again, unless later work depends on that failure.
// It also ends the backoffs of steps.
func (j *Journal) Retry() {
	m := j.lock()
	defer j.mu.Unlock()
	_ = j.repair(task.Outcome{Kind: task.OutcomeFailPermanent}, &task.Retry{IDs: []task.ID{m.id}}) // a dead letter is never refused
}

// RetryFromStep changes the journal as client.Client.RetryFromStep does for a task that has not
// finished, or is a dead letter. It removes the named entry, those that the handler reached later,
// and the losers of a removed First. It returns client.ErrNotFound if no entry has the name, and
// client.ErrState if a signal was received after it and no option keeps or discards that.
func (j *Journal) RetryFromStep(name string, options ...client.RetryOption) error {
	return j.rewind(name, false, options)
}

// RetryOnlyStep is like RetryFromStep, but keeps all other entries, as client.Client.RetryOnlyStep
// does.
func (j *Journal) RetryOnlyStep(name string, options ...client.RetryOption) error {
	return j.rewind(name, true, options)
}

func (j *Journal) rewind(name string, only bool, options []client.RetryOption) error {
	request := &pb.RetryFromStepRequest{}
	for _, option := range options {
		option(request)
	}
	signals := map[pb.RetryFromStepRequest_Signals]task.SignalRule{
		pb.RetryFromStepRequest_refuse:  task.RefuseSignals,
		pb.RetryFromStepRequest_keep:    task.KeepSignals,
		pb.RetryFromStepRequest_discard: task.DiscardSignals,
	}[request.GetSignals()]

	m := j.lock()
	defer j.mu.Unlock()
	return refusalOf(j.repair(yield, &task.Rewind{ID: m.id, Name: name, Only: only, Signals: signals}), name)
}

// CompleteStep supplies the result of a step that keeps failing, as client.Client.CompleteStep does.
func (j *Journal) CompleteStep(name string, result any) error {
	value, err := encodeValue(result)
	if err != nil {
		return fmt.Errorf("%w: result of step %q: %w", client.ErrInvalid, name, err)
	}
	m := j.lock()
	defer j.mu.Unlock()
	return refusalOf(j.repair(yield, &task.CompleteStep{ID: m.id, Name: name, Result: value}), name)
}

// refusalOf returns the client's error for the result of a repair of the named step.
func refusalOf(code task.Code, name string) error {
	switch code {
	case task.OK:
		return nil
	case task.NoSuchStep:
		return fmt.Errorf("%w: the journal has no step %q", client.ErrNotFound, name)
	default:
		return fmt.Errorf("%w: %w", client.ErrState, code)
	}
}

// repair ends the lease and applies an operator's command. Children that it retries run again. The
// caller holds mu.
func (j *Journal) repair(o task.Outcome, command task.Command) task.Code {
	m := j.machine
	j.suspension = nil
	code := m.report(o, command).Items[0].Code
	for _, s := range j.children {
		if s.failed && m.View().LiveState(s.standIn) == task.Running {
			s.started = false
			s.failed = false
			s.journal.Retry()
		}
	}
	return code
}
