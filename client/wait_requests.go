package client

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	// A wait that begins during maxLongPolls others shares requests. Shared waits count too. Otherwise,
	// each long poll that ends would go to the next wait, and a stream of waits would not share.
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
	inProgress atomic.Int64  // waits, whether or not they share
	shortCalls chan struct{} // has a value for each short call in progress
	// outage is the last error with which a short call found no available server.
	outage atomic.Pointer[error]
}

func newWaits(p *pool, tasks rowlockv1.TaskServiceClient, watch rowlockv1.WatchServiceClient) *waits {
	return &waits{
		tasks:      tasks,
		watch:      watch,
		shared:     &sharedWaits{pool: p, watch: watch, woken: make(chan struct{}, 1)},
		shortCalls: make(chan struct{}, maxShortCalls),
	}
}

// wait returns the response that ends a wait.
func (w *waits) wait(ctx context.Context, wait *rowlockv1.TaskWait) (*rowlockv1.WaitTaskResponse, error) {
	if _, ok := metadata.FromOutgoingContext(ctx); ok { // it may have credentials, which a shared request would lack
		return w.waitAlone(ctx, wait)
	}

	began := time.Now()
	count := w.inProgress.Add(1)
	defer w.inProgress.Add(-1)
	for delay := time.Duration(0); ; delay = min(time.Since(began)/2, maxCheckPause) {
		if count <= maxLongPolls {
			if resp, err := w.longPoll(ctx, waitRequest(wait)); !hasTooManyWaiters(err) {
				return resp, err
			}
		}
		if resp, err := w.shared.wait(ctx, wait, delay); resp != nil || err != nil {
			return resp, err
		}
		if resp, err := w.check(ctx, wait); resp.GetDone() || err != nil {
			return resp, err
		}
		count = w.inProgress.Load()
	}
}

// waitAlone is like wait, but makes all requests with ctx.
func (w *waits) waitAlone(ctx context.Context, wait *rowlockv1.TaskWait) (*rowlockv1.WaitTaskResponse, error) {
	if resp, err := w.longPoll(ctx, waitRequest(wait)); !hasTooManyWaiters(err) {
		return resp, err
	}
	check := func() (*rowlockv1.WaitTaskResponse, error) { return w.check(ctx, wait) }
	return poll(ctx, check, (*rowlockv1.WaitTaskResponse).GetDone)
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
