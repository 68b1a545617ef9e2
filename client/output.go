package client

import (
	"bytes"
	"context"
	"iter"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	// outputPoll is the interval at which a followed task's output is polled.
	outputPoll = 500 * time.Millisecond
	// outputLinger is how long polling continues after a task has ended, because its final output
	// can arrive after its outcome.
	outputLinger = 2 * time.Second
)

// OutputQuery selects a task's output. Zero fields match all output.
type OutputQuery struct {
	TaskID string
	// Attempt selects one attempt, starting at 1.
	Attempt int
	// LastLines starts this many lines before the end, within the last MiB. Zero starts at the
	// beginning.
	LastLines int
	// Follow streams output until the task finishes.
	Follow bool
	// OnMissing, if set, is called when some members do not respond, so that their output is missing.
	OnMissing func(members []string)
}

// Output is a piece of an attempt's output.
type Output struct {
	At      time.Time `json:"at,omitzero"`
	Attempt int       `json:"attempt"`
	// Token identifies the lease. An attempt that was snoozed or released has several leases.
	Token uint64 `json:"token"`
	// DroppedBytes is the number of bytes before Data that were discarded.
	DroppedBytes uint64 `json:"dropped_bytes,omitempty"`
	// Data holds the raw bytes. A line may continue in the next piece.
	Data []byte `json:"data,omitempty"`
	// DataErr is set if Data could not be decoded. Data is then returned as stored.
	DataErr error `json:"-" api:"-"`
}

// Output iterates, in order, over what a task's attempts wrote to worker.RawTask.Output, or to
// standard error if a program ran them. It stops after the first error.
func (c *Client) Output(ctx context.Context, q OutputQuery) iter.Seq2[*Output, error] {
	return func(yield func(*Output, error) bool) {
		request := &rowlockv1.GetOutputRequest{Id: q.TaskID, Attempt: uint32(max(q.Attempt, 0)), Last: q.LastLines > 0}
		var ended time.Time // when a poll first found the task ended and no new output
		for {
			answer, err := c.output.GetOutput(ctx, request)
			if err != nil {
				yield(nil, err)
				return
			}
			if len(answer.GetMissingMembers()) > 0 && q.OnMissing != nil {
				q.OnMissing(answer.GetMissingMembers())
			}
			pieces := make([]*Output, len(answer.GetChunks()))
			for i, chunk := range answer.GetChunks() {
				pieces[i] = c.outputOf(ctx, chunk)
			}
			if request.GetLast() {
				pieces = lastLines(pieces, q.LastLines)
			}
			for _, piece := range pieces {
				if !yield(piece, nil) {
					return
				}
				ended = time.Time{}
			}
			more := answer.GetMore() && !request.GetLast()
			request.After = answer.GetPosition()
			request.Last = false
			switch {
			case more:
				continue
			case !q.Follow:
				return
			case !stateOf(answer.GetState()).Ended():
				ended = time.Time{}
			case ended.IsZero():
				ended = time.Now()
			case time.Since(ended) > outputLinger:
				return
			}
			select {
			case <-time.After(outputPoll):
			case <-ctx.Done():
				yield(nil, ctx.Err())
				return
			}
		}
	}
}

// lastLines trims pieces to the given number of final lines. An unterminated last line counts as a
// line.
func lastLines(pieces []*Output, lines int) []*Output {
	open := true // no data follows, so a final newline does not start a line
	for i := len(pieces) - 1; i >= 0; i-- {
		p := pieces[i]
		for at := len(p.Data); at > 0; {
			at = bytes.LastIndexByte(p.Data[:at], '\n')
			if at < 0 {
				break
			}
			if open && at == len(p.Data)-1 {
				open = false
				continue
			}
			lines--
			if lines == 0 {
				p.Data = p.Data[at+1:]
				p.DroppedBytes = 0
				return pieces[i:]
			}
		}
		open = open && len(p.Data) == 0
	}
	return pieces
}

func (c *Client) outputOf(ctx context.Context, p *rowlockv1.OutputChunk) *Output {
	o := convert[Output](p)
	if !isAsStored(ctx) {
		o.Data, o.DataErr = decodeData(ctx, c.config.Codec, OutputSubject(p.GetTaskId()), o.Data)
	}
	return o
}
