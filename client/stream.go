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

// A stream is text that a step of a task sends while it runs, as a preview of its result. The
// client reads it with repeated ReadStream requests, each of which the server holds open until
// there are events. Servers before 0.8.0 lack that method, so the client polls the task's journal
// instead, and yields only the result.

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
func (c *Client) Stream(
	ctx context.Context,
	id, step, after string,
) iter.Seq2[*StreamEvent, error] {
	return func(yield func(*StreamEvent, error) bool) {
		req := &rowlockv1.ReadStreamRequest{
			TaskId:      id,
			Step:        step,
			After:       after,
			WaitSeconds: waitCall.Seconds(),
		}
		read := func() (*rowlockv1.ReadStreamResponse, error) { return c.readStream(ctx, req) }
		responded := func(resp *rowlockv1.ReadStreamResponse) bool { return resp != nil }

		for {
			resp, err := poll(ctx, read, responded)
			if err != nil {
				yield(nil, err)
				return
			}

			for _, raw := range resp.GetEvents() {
				event, err := c.decodeStreamEvent(ctx, resp.GetTaskId(), raw)
				more := yield(event, err)
				if !more || err != nil || event.Type == StreamResult {
					return
				}
			}
			req.After = resp.GetPosition()
		}
	}
}

// readStream makes one request for events. It returns a nil response and a nil error if the caller
// must pause and repeat the request. That happens if the server already has too many waiting
// requests, or if it lacks ReadStream and the step has no result yet.
func (c *Client) readStream(
	ctx context.Context,
	req *rowlockv1.ReadStreamRequest,
) (*rowlockv1.ReadStreamResponse, error) {
	resp, err := c.journals.ReadStream(ctx, req)
	switch refusal, ok := errors.AsType[*Error](err); {
	case ok && refusal.Reason == reasonTooManyWaiters:
		return nil, nil
	case ok && refusal.Code == codes.Unimplemented:
		return c.pollResult(ctx, req)
	}
	return resp, err
}

// decodeStreamEvent converts an event from the API, and decodes its text or result.
func (c *Client) decodeStreamEvent(
	ctx context.Context,
	taskID string,
	raw *rowlockv1.StreamEvent,
) (*StreamEvent, error) {
	event := &StreamEvent{
		Type:     StreamEventType(raw.GetType().String()),
		Position: raw.GetPosition(),
	}

	text, err := decodeData(ctx, c.config.Codec, OutputSubject(taskID), raw.GetData())
	event.Text = strings.ToValidUTF8(string(text), "\uFFFD")
	if raw.GetEntry() != nil {
		page := &rowlockv1.Journal{Entries: []*rowlockv1.JournalEntry{raw.GetEntry()}}
		event.Result = c.decodeSteps(ctx, page)[0]
		err = event.Result.ValueErr
	}

	if err != nil {
		return nil, fmt.Errorf("decoding the stream of task %s: %w", taskID, err)
	}
	return event, nil
}

// pollResult stands in for ReadStream on a server before 0.8.0. It reads the task and its journal
// once. It returns a nil response and a nil error if the step may still get a result.
func (c *Client) pollResult(
	ctx context.Context,
	req *rowlockv1.ReadStreamRequest,
) (*rowlockv1.ReadStreamResponse, error) {
	// The task is read before its steps. In the other order, the step could finish and the task end
	// between the two reads, and the task would seem to have ended without the step's result.
	task, err := c.Get(ctx, req.GetTaskId(), OmitPayload())
	if err != nil {
		return nil, err
	}
	if task.Redacted {
		return nil, fmt.Errorf(
			"%w: reading the steps of task %s requires the reader role on queue %q",
			ErrDenied, task.ID, task.Queue)
	}

	// The values stay as stored, because decodeStreamEvent decodes them.
	entries, err := c.Steps(AsStored(ctx), task.ID)
	if err != nil {
		return nil, err
	}
	return resultResponse(req, task, entries)
}

// resultResponse derives the response to ReadStream from a task and its journal. It returns nil if
// the step may still get a result.
func resultResponse(
	req *rowlockv1.ReadStreamRequest,
	task *TaskInfo,
	entries []Step,
) (*rowlockv1.ReadStreamResponse, error) {
	var step Step // zero if the journal does not have it
	isRequested := func(entry Step) bool {
		return entry.Kind == "step" && entry.Name == req.GetStep()
	}
	if i := slices.IndexFunc(entries, isRequested); i >= 0 {
		step = entries[i]
	}

	// A failed step may still run again and get a result. That is the case while the journal has a
	// backoff for it, which is a sleep named after the step, or if a retry of the task has reopened
	// the step or may undo its failure (Provisional). A failure that only an operator's retry would
	// undo counts as final.
	hasBackoff := slices.ContainsFunc(entries, func(entry Step) bool {
		namesBackoff := entry.Kind == "sleep" && entry.Name == step.Name+protocol.RetrySuffix
		return namesBackoff && (entry.Backoff == nil || *entry.Backoff)
	})
	taskRetryReopens := step.Provisional && !step.ByOperator
	final := !hasBackoff && !step.Reopened && !taskRetryReopens

	noResult := func(reason, why string) error {
		message := fmt.Sprintf("step %q of task %s has no result: %s", req.GetStep(), task.ID, why)
		return &Error{Code: codes.FailedPrecondition, Reason: reason, Message: message}
	}
	switch {
	case step.State == "done" && step.ValueOmitted:
		return nil, noResult("value_omitted", "the value was removed when the task finished")
	case step.State == "done":
		result := &rowlockv1.StreamEvent{
			Type:     rowlockv1.StreamEvent_result,
			Position: req.GetAfter(),
			Entry:    convert[rowlockv1.JournalEntry](&step),
		}
		return &rowlockv1.ReadStreamResponse{Events: []*rowlockv1.StreamEvent{result}}, nil
	case step.State == "cancelled":
		return nil, noResult("step_cancelled", "the task's cancellation has interrupted it")
	case step.State == "failed" && final:
		return nil, noResult("step_failed", "it has failed: "+step.Error)
	case task.State.Ended():
		return nil, noResult("task_ended", "the task has ended as "+string(task.State))
	}
	return nil, nil
}
