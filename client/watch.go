package client

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// EventType is the type of an event.
type EventType string

// The types of events.
const (
	StateChanged EventType = "state"      // the task entered a state, or re-entered it after being rescheduled
	Moved        EventType = "moved"      // the task moved to another queue
	Progressed   EventType = "progressed" // the task's worker reported progress
)

// Event describes a change to a task.
type Event struct {
	// Position is the point from which to resume after this event; see WatchQuery.After.
	Position  string    `json:"position"`
	Type      EventType `json:"type"`
	At        time.Time `json:"at,omitzero"`
	TaskID    string    `json:"task_id"`
	Queue     string    `json:"queue"`
	FromQueue string    `json:"from_queue,omitempty"` // the previous queue of a moved task
	Kind      string    `json:"kind"`
	// From is empty for a new task, and To is empty for a deleted task.
	From State `json:"from_state,omitempty"`
	To   State `json:"to_state,omitempty"`
	// Reason is why the task was dead-lettered or cancelled, as in TaskInfo.
	Reason     string `json:"reason,omitempty"`
	Attempt    int    `json:"attempt"`
	RetryCount int    `json:"retry_count"` // failed attempts so far
	Percent    int    `json:"percent,omitempty"`
}

// WatchQuery selects events. Zero fields match all events.
type WatchQuery struct {
	// IDs selects tasks. An empty list is no filter. With more than 1,000, the client receives the
	// events of all tasks and filters them.
	IDs   []string
	Queue string // a move between queues matches both
	Kind  string
	// States selects transitions to these states.
	States []State
	// Progress includes progress events.
	Progress bool
	// After is the position to resume after, from an event, [Client.GetAt] or [Client.PageAt].
	// Empty starts now. "oldest" starts at the oldest event retained by the first member that is
	// contacted.
	After string
	// OnPosition, if set, is called when all events up to a position have been handled, even while
	// there are no events. Store the position to resume from it after a restart.
	OnPosition func(position string) `api:"-"`
}

// Watch iterates over task events, in order and without duplicates, until ctx is done or the caller
// stops. If a connection breaks, or a member stops or falls behind, Watch resumes from the same
// position on another member. It stops after the first error:
//
//   - ErrPositionLost: no member retains the events after the position, because the caller was
//     disconnected or too slow. List the tasks, and watch from the position of the list.
//   - ErrUnavailable: no member was reachable for Config.RetryFor.
func (c *Client) Watch(ctx context.Context, q WatchQuery) iter.Seq2[*Event, error] {
	q.IDs = slices.Clone(q.IDs)
	q.States = slices.Clone(q.States)
	return func(yield func(*Event, error) bool) {
		w := &watcher{client: c, query: q, request: convert[rowlockv1.WatchRequest](&q)}
		if err := w.filterLocally(); err != nil {
			yield(nil, err)
			return
		}
		for {
			again, err := w.once(ctx, yield)
			switch {
			case err != nil:
				yield(nil, err)
				return
			case !again:
				return
			}
		}
	}
}

// watcher holds the state of a Watch across its streams.
type watcher struct {
	client  *Client
	query   WatchQuery
	request *rowlockv1.WatchRequest // After advances with each event
	ids     map[string]bool         // the selected tasks, if there are too many for the request
	retry   retrier
	lost    int // consecutive members that refused for a reason local to them
}

// maxWatchIDs is the maximum number of task IDs in a watch request.
const maxWatchIDs = 1_000

// filterLocally moves the IDs out of the request if they exceed its limit. Splitting them among
// streams would lose the order of events.
func (w *watcher) filterLocally() error {
	if len(w.query.IDs) <= maxWatchIDs {
		return nil
	}
	w.request.Ids = nil
	w.ids = make(map[string]bool, len(w.query.IDs))
	for i, given := range w.query.IDs {
		id, ok := protocol.ParseID(given)
		if !ok {
			return refuse("IDs[%d] is not a task ID: %.40q", i, given)
		}
		w.ids[protocol.FormatID(id)] = true // events have the canonical form
	}
	return nil
}

// once reads one stream to its end. It reports whether to open another, or returns the final error.
func (w *watcher) once(ctx context.Context, yield func(*Event, error) bool) (again bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, failure := w.client.watch.Watch(ctx, w.request)
	accepted := false
	for failure == nil {
		var m *rowlockv1.WatchResponse
		m, failure = stream.Recv()
		if failure != nil {
			break
		}
		accepted = true
		w.lost = 0
		if m.GetPosition() != w.request.GetAfter() { // only progress resets the retry deadline
			w.retry = retrier{}
		}
		for _, e := range m.GetEvents() {
			w.request.After = e.GetPosition()
			if w.ids != nil && !w.ids[e.GetTaskId()] {
				continue
			}
			if !yield(convert[Event](e), nil) {
				return false, nil
			}
		}
		w.request.After = m.GetPosition()
		if w.query.OnPosition != nil {
			w.query.OnPosition(m.GetPosition())
		}
	}
	return w.shouldResume(ctx, failure, accepted)
}

// shouldResume decides whether to open another stream after one has ended.
func (w *watcher) shouldResume(ctx context.Context, failure error, accepted bool) (again bool, err error) {
	if ctx.Err() != nil {
		return false, ctx.Err()
	}
	if errors.Is(failure, ErrClosed) {
		return false, ErrClosed
	}
	e := fromError(failure)
	switch {
	case e.Reason == reasonPositionLost, e.Reason == reasonTooManyWatchers: // specific to this member; another may succeed
		w.lost++
		if w.lost >= w.client.pool.size() {
			return false, e
		}
		w.client.pool.skip()
		return true, nil
	// matches text: gRPC converts io.EOF to a status.
	case e.Code == codes.Unknown && e.Message == "EOF", e.Code == codes.Internal, e.Code == codes.Canceled:
		// The stream broke in transit, or was cancelled because the server stopped responding.
		e.Code = codes.Unavailable
	case e.Code == codes.Unauthenticated && accepted:
		// The stream's token expired, was rotated or has new grants. The next stream is opened with
		// the current credentials.
		e.Code = codes.Unavailable
		w.retry = retrier{began: time.Now()} // an idle watch may have made no progress since the previous token expired
	}
	w.retry.bound = w.client.config.RetryFor
	if err := w.retry.wait(ctx, e); err != nil {
		return false, w.client.pool.final(ctx, err)
	}
	return true, nil
}
