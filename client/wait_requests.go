package client

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	// maxLongPolls is the number of waits that have a long poll each. Further waits share requests.
	maxLongPolls = 256
	// maxShortCalls limits the other requests that single waits make.
	maxShortCalls = 32
	// waitCall is how long one WaitTask request blocks at the server before it is repeated.
	waitCall = 30 * time.Second
	// shortestWait is that time for a request that must not block. Zero selects the server's default.
	shortestWait = time.Millisecond
	// maxCheckPause limits the pause of a wait that shared requests keep failing for.
	maxCheckPause = 8 * time.Second
)

// waits makes the requests of a client's waits, and bounds their number.
type waits struct {
	tasks      rowlockv1.TaskServiceClient
	watch      rowlockv1.WatchServiceClient
	shared     *sharedWaits
	longPolls  chan struct{} // has a value for each wait with a long poll
	shortCalls chan struct{} // has a value for each short call in progress
	// outage is the last error with which a short call found no available server.
	outage atomic.Pointer[error]
}

func newWaits(p *pool, tasks rowlockv1.TaskServiceClient, watch rowlockv1.WatchServiceClient) *waits {
	return &waits{
		tasks:      tasks,
		watch:      watch,
		shared:     &sharedWaits{pool: p, watch: watch, woken: make(chan struct{}, 1)},
		longPolls:  make(chan struct{}, maxLongPolls),
		shortCalls: make(chan struct{}, maxShortCalls),
	}
}

// wait returns the response that ends a wait.
func (w *waits) wait(ctx context.Context, wait *rowlockv1.TaskWait) (*rowlockv1.WaitTaskResponse, error) {
	began := time.Now()
	for delay := time.Duration(0); ; delay = min(time.Since(began)/2, maxCheckPause) {
		select {
		case w.longPolls <- struct{}{}:
			resp, err := w.longPoll(ctx, waitRequest(wait))
			<-w.longPolls
			if !hasTooManyWaiters(err) {
				return resp, err
			}
		default:
		}
		if resp, err := w.shared.wait(ctx, wait, delay); resp != nil || err != nil {
			return resp, err
		}
		if resp, err := w.check(ctx, wait); resp.GetDone() || err != nil {
			return resp, err
		}
	}
}

// longPoll repeats a request until it is done or fails.
func (w *waits) longPoll(ctx context.Context, req *rowlockv1.WaitTaskRequest) (*rowlockv1.WaitTaskResponse, error) {
	req.WaitSeconds = waitCall.Seconds()
	for {
		if resp, err := w.watch.WaitTask(ctx, req); resp.GetDone() || err != nil {
			return resp, err
		}
	}
}

// check asks once whether a wait is over, also on a server that has too many waiting requests.
func (w *waits) check(ctx context.Context, wait *rowlockv1.TaskWait) (*rowlockv1.WaitTaskResponse, error) {
	if wait.GetCheckpoint() == "" {
		t, err := w.read(ctx, &rowlockv1.GetTaskRequest{Id: wait.GetId()})
		return &rowlockv1.WaitTaskResponse{Task: t, Done: State(t.GetState().String()).Ended()}, err
	}
	resp, err := shortCall(ctx, w, func() (*rowlockv1.WaitTaskResponse, error) { return w.watch.WaitTask(ctx, waitRequest(wait)) })
	if hasTooManyWaiters(err) { // the server refuses only a wait that is not over
		return &rowlockv1.WaitTaskResponse{}, nil
	}
	return resp, err
}

// read returns a task, as a short call.
func (w *waits) read(ctx context.Context, req *rowlockv1.GetTaskRequest) (*rowlockv1.Task, error) {
	resp, err := shortCall(ctx, w, func() (*rowlockv1.GetTaskResponse, error) { return w.tasks.GetTask(ctx, req) })
	return resp.GetTask(), err
}

// shortCall makes a call when it is its turn. If a call ahead of it finds no available server, it
// fails too, so that the retries of the queued calls do not add up.
func shortCall[T any](ctx context.Context, w *waits, call func() (*T, error)) (*T, error) {
	earlier := w.outage.Load()
	select {
	case w.shortCalls <- struct{}{}:
		defer func() { <-w.shortCalls }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if outage := w.outage.Load(); outage != earlier {
		return nil, *outage
	}
	resp, err := call()
	if errors.Is(err, ErrUnavailable) && ctx.Err() == nil {
		w.outage.Store(&err)
	}
	return resp, err
}

// waitRequest returns the request that checks a wait without blocking.
func waitRequest(wait *rowlockv1.TaskWait) *rowlockv1.WaitTaskRequest {
	return &rowlockv1.WaitTaskRequest{
		Id:          wait.GetId(),
		OmitPayload: wait.GetOmitPayload(),
		Checkpoint:  wait.GetCheckpoint(),
		After:       wait.GetAfter(),
		WaitSeconds: shortestWait.Seconds(),
	}
}

func hasTooManyWaiters(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Reason == reasonTooManyWaiters
}
