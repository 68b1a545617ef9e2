package client

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// StreamEventType is the type of a StreamEvent.
type StreamEventType string

// The types of the events in a step's stream.
const (
	// StreamText continues the text.
	StreamText StreamEventType = "text"
	// StreamRestart means that the step starts over. Discard the text.
	StreamRestart StreamEventType = "restart"
	// StreamResult is the last event. The step's recorded value replaces the text.
	StreamResult StreamEventType = "result"
)

// StreamEvent is an event in the stream of a step.
type StreamEvent struct {
	Type StreamEventType
	// Position is where to resume after this event. It has only digits and dots, so it can be the ID
	// of a server-sent event.
	Position string
	// Text is set for StreamText. It is valid UTF-8.
	Text string
	// Result is set for StreamResult. Use its method Decode.
	Result Step
}

// Stream iterates over the text that a step writes to steps.Stream, and ends with the step's
// result. Pass "" as after to start at the beginning, or the Position of an event to resume after
// it. It waits for a step that has not started, and across leader changes, until ctx is done. A
// step that has already finished yields only its result, as does any step below feature level 10.
//
// It stops after the first error, which is ErrNotFound if the task does not exist or is deleted. If
// the step will have no result, the error is an *Error with the Reason step_failed, step_cancelled,
// step_forgotten, task_ended or value_omitted.
func (c *Client) Stream(ctx context.Context, id, step, after string) iter.Seq2[*StreamEvent, error] {
	return func(yield func(*StreamEvent, error) bool) {
		req := &rowlockv1.ReadStreamRequest{TaskId: id, Step: step, After: after, WaitSeconds: waitCall.Seconds()}
		for {
			resp, err := poll(ctx, func() (*rowlockv1.ReadStreamResponse, error) { return c.readStream(ctx, req) },
				func(r *rowlockv1.ReadStreamResponse) bool { return r != nil })
			if err != nil {
				yield(nil, err)
				return
			}
			for _, e := range resp.GetEvents() {
				event, err := c.streamEvent(ctx, resp.GetTaskId(), e)
				if !yield(event, err) || err != nil || event.Type == StreamResult {
					return
				}
			}
			req.After = resp.GetPosition()
		}
	}
}

// readStream returns nil if the server cannot wait, and the request must be repeated after a pause.
func (c *Client) readStream(ctx context.Context, req *rowlockv1.ReadStreamRequest) (*rowlockv1.ReadStreamResponse, error) {
	resp, err := c.journals.ReadStream(ctx, req)
	switch e, ok := errors.AsType[*Error](err); {
	case ok && e.Reason == reasonTooManyWaiters:
		return nil, nil
	case ok && e.Code == codes.Unimplemented:
		return c.pollResult(ctx, req)
	}
	return resp, err
}

func (c *Client) streamEvent(ctx context.Context, id string, e *rowlockv1.StreamEvent) (*StreamEvent, error) {
	out := &StreamEvent{Type: StreamEventType(e.GetType().String()), Position: e.GetPosition()}
	text, err := decodeData(ctx, c.config.Codec, OutputSubject(id), e.GetData())
	out.Text = strings.ToValidUTF8(string(text), "\uFFFD")
	if e.GetEntry() != nil {
		out.Result = c.steps(ctx, &rowlockv1.Journal{Entries: []*rowlockv1.JournalEntry{e.GetEntry()}})[0]
		err = out.Result.ValueErr
	}
	if err != nil {
		return nil, fmt.Errorf("decoding the stream of task %s: %w", id, err)
	}
	return out, nil
}

// pollResult replaces ReadStream for a server before 0.8.0. It returns nil if the step may still
// get a result.
func (c *Client) pollResult(ctx context.Context, req *rowlockv1.ReadStreamRequest) (*rowlockv1.ReadStreamResponse, error) {
	t, err := c.Get(ctx, req.GetTaskId(), OmitPayload()) // before the steps, so that an ended task's steps are final
	if err != nil {
		return nil, err
	}
	if t.Redacted {
		return nil, fmt.Errorf("%w: reading the steps of task %s requires the reader role on queue %q", ErrDenied, t.ID, t.Queue)
	}
	all, err := c.Steps(AsStored(ctx), t.ID)
	if err != nil {
		return nil, err
	}
	var s Step
	if i := slices.IndexFunc(all, func(s Step) bool { return s.Kind == "step" && s.Name == req.GetStep() }); i >= 0 {
		s = all[i]
	}
	retried := slices.ContainsFunc(all, func(e Step) bool {
		return e.Kind == "sleep" && e.Name == s.Name+protocol.RetrySuffix && (e.Backoff == nil || *e.Backoff)
	})
	none := func(reason, why string) error {
		return &Error{Code: codes.FailedPrecondition, Reason: reason, Message: fmt.Sprintf("step %q of task %s has no result: %s", req.GetStep(), t.ID, why)}
	}
	switch {
	case s.State == "done" && s.ValueOmitted:
		return nil, none("value_omitted", "the value was removed when the task finished")
	case s.State == "done":
		result := &rowlockv1.StreamEvent{Type: rowlockv1.StreamEvent_result, Position: req.GetAfter(), Entry: convert[rowlockv1.JournalEntry](&s)}
		return &rowlockv1.ReadStreamResponse{Events: []*rowlockv1.StreamEvent{result}}, nil
	case s.State == "cancelled":
		return nil, none("step_cancelled", "the task's cancellation has interrupted it")
	case s.State == "failed" && !retried && !s.Reopened && (!s.Provisional || s.ByOperator):
		return nil, none("step_failed", "it has failed: "+s.Error)
	case t.State.Ended():
		return nil, none("task_ended", "the task has ended as "+string(t.State))
	}
	return nil, nil
}
