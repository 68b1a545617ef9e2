package tasks

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// This file has the rule of RetryFromStep for the signals that a task received after the step. See
// task/journal_later_signals.go.

// signalRule converts the rule of a request.
func signalRule(in pb.RetryFromStepRequest_Signals) (task.SignalRule, error) {
	switch in {
	case pb.RetryFromStepRequest_refuse:
		return task.RefuseSignals, nil
	case pb.RetryFromStepRequest_keep:
		return task.KeepSignals, nil
	case pb.RetryFromStepRequest_discard:
		return task.DiscardSignals, nil
	}
	return 0, fault.Invalid("signals must be keep or discard")
}

// explainSignalReceived returns the error for a command that Apply has refused for its signals.
func (s *StepService) explainSignalReceived(c *task.Rewind, state task.State) error {
	var later []task.JournalEntry
	s.node.Inspect(func(view task.View) { later = view.LaterSignals(c.ID, c.Name) })
	return errSignalReceived(c, state, later)
}

// errSignalReceived names the first of the later signals. There may be none, if the journal has
// changed since the refusal.
func errSignalReceived(c *task.Rewind, state task.State, later []task.JournalEntry) error {
	const limit = 5
	var names []string
	for i := range later {
		name := strconv.Quote(later[i].Name)
		if len(names) == limit {
			names = append(names, "and more")
			break
		}
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}

	text := fmt.Sprintf("it was not retried, because it received signals after %q (%s), which may answer the step's old result: "+
		"to wait for new ones, retry it with signals=discard (--signals discard); "+
		"to use them again, with signals=keep (--signals keep)", c.Name, strings.Join(names, ", "))
	return &fault.Task{ID: c.ID, Code: task.SignalReceived, State: state, Text: text}
}
