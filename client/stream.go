package client

import (
	"context"
	"fmt"
	"iter"
	"strings"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// A stream is text that a step of a task sends while it runs, as a preview of its result. The
// client reads it with repeated ReadStream requests, each of which the server holds open until
// there are events.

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
// step that has already finished yields only its result.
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
// requests.
func (c *Client) readStream(
	ctx context.Context,
	req *rowlockv1.ReadStreamRequest,
) (*rowlockv1.ReadStreamResponse, error) {
	resp, err := c.journals.ReadStream(ctx, req)
	if hasTooManyWaiters(err) {
		return nil, nil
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
