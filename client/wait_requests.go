package client

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	// A wait that begins during maxLongPolls others shares requests. Shared waits count too. Otherwise,
	// each long poll that ends would go to the next wait, and a stream of waits would not share.
	maxLongPolls = 256
	// maxShortCalls limits all other requests of waits, including the shared ones.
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
	pool       *pool
	tasks      rowlockv1.TaskServiceClient
	watch      rowlockv1.WatchServiceClient
	inProgress atomic.Int64  // waits, whether or not they share
	shortCalls chan struct{} // has a value for each short call in progress
	// outage is the last error with which a short call found no available server.
	outage atomic.Pointer[error]

	mu     sync.Mutex // guards groups, and waitGroup.members
	groups map[callerKey]*waitGroup
}

// waitGroup is the shared waits of one caller. It exists while it has members.
type waitGroup struct {
	shared  *sharedWaits
	members int
}

func newWaits(p *pool, tasks rowlockv1.TaskServiceClient, watch rowlockv1.WatchServiceClient) *waits {
	return &waits{
		pool:       p,
		tasks:      tasks,
		watch:      watch,
		shortCalls: make(chan struct{}, maxShortCalls),
		groups:     map[callerKey]*waitGroup{},
	}
}

// wait returns the response that ends a wait.
//
// Invariant: the response was read with the credentials of ctx. If the caller is not certain, a
// shared request only says when to ask, and the wait begins and ends with a request of its own.
func (w *waits) wait(ctx context.Context, wait *rowlockv1.TaskWait) (*rowlockv1.WaitTaskResponse, error) {
	began := time.Now()
	count := w.inProgress.Add(1)
	defer w.inProgress.Add(-1)
	hasChecked := false
	for delay := time.Duration(0); ; delay = min(time.Since(began)/2, maxCheckPause) {
		if count <= maxLongPolls {
			if resp, err := w.longPoll(ctx, waitRequest(wait)); !hasTooManyWaiters(err) {
				return resp, err
			}
		}
		if c := callerOf(ctx, &w.pool.config); c.certain || hasChecked {
			resp, err := w.share(ctx, c, wait, delay)
			if err != nil || (resp != nil && c.certain) {
				return resp, err
			}
		}
		if resp, err := w.check(ctx, wait); resp.GetDone() || err != nil {
			return resp, err
		}
		hasChecked = true
		count = w.inProgress.Load()
	}
}

// share waits among the other waits of a caller, as sharedWaits.wait does.
func (w *waits) share(ctx context.Context, c caller, wait *rowlockv1.TaskWait, delay time.Duration) (*rowlockv1.WaitTaskResponse, error) {
	shared, leave := w.join(c)
	defer leave()
	return shared.wait(ctx, wait, delay)
}

// join adds a member to a caller's group, until leave is called.
func (w *waits) join(c caller) (shared *sharedWaits, leave func()) {
	key := c.key()
	w.mu.Lock()
	defer w.mu.Unlock()
	group := w.groups[key]
	if group == nil {
		group = &waitGroup{shared: newSharedWaits(w.pool, w.pollAs(c))}
		w.groups[key] = group
	}
	group.members++

	return group.shared, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		group.members--
		if group.members == 0 {
			delete(w.groups, key)
		}
	}
}

// pollAs returns the function that makes the shared requests of a caller, as short calls.
func (w *waits) pollAs(c caller) pollFunc {
	ctx := c.context(w.pool.ctx)
	return func(req *rowlockv1.PollTasksRequest) (*rowlockv1.PollTasksResponse, error) {
		return shortCall(ctx, w, func() (*rowlockv1.PollTasksResponse, error) { return w.watch.PollTasks(ctx, req) })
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
