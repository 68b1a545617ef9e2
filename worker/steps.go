package worker

import (
	"context"
	"errors"
	"strings"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker/internal/journal"
)

// handlerContext returns the context in which a handler can use durable steps and add tasks to its batch.
func (w *Worker) handlerContext(ctx context.Context, cancel context.CancelCauseFunc, l *lease) context.Context {
	if batch := l.given.GetRelated().GetBatchId(); batch != "" {
		ctx = client.AsBatchMember(ctx, batch, l.given.GetId(), l.given.GetToken())
	}
	l.task.journal, l.codec = &l.journal, journalCodec{&w.coder, &l.task}
	return l.journal.Start(ctx, journal.Attempt{
		Task: l.given, Store: w.journals, Codec: &l.codec, TraceContext: &l.task.TraceContext, Cancel: cancel,
	})
}

// journalCodec handles an undecodable journal value in the same way as coder handles an undecodable payload.
type journalCodec struct {
	*coder
	task *RawTask
}

func (c *journalCodec) Decode(ctx context.Context, subject string, data []byte) ([]byte, error) {
	plain, err := c.plain(ctx, subject, data)
	if err != nil {
		return nil, c.outcome(ctx, c.task, err)
	}
	return plain, nil
}

// stemsFrom returns a function that reports whether a handler's error wraps a step's. Comparing the texts also covers wrapping with %v,
// and errors that are not comparable.
func stemsFrom(handlerErr error) func(stepErr error) bool {
	return func(stepErr error) (escaped bool) {
		defer func() { _ = recover() }() // the errors' methods are the program's code
		if endless(handlerErr) {
			return false
		}
		if _, script := errors.AsType[*journal.ScriptError](handlerErr); script || errors.Is(handlerErr, stepErr) {
			return errors.Is(handlerErr, stepErr)
		}
		whole, part := handlerErr.Error(), stepErr.Error()
		if _, replayed := errors.AsType[*journal.StepFailedError](stepErr); replayed { // its text names the step
			return strings.Contains(whole, part)
		}
		return whole == part || strings.HasSuffix(whole, ": "+part)
	}
}
