// Package live refreshes the responses that dashboards subscribe to. Each distinct request is
// evaluated once, regardless of the number of subscribers, and subscribers are notified when its
// response changes. The package is independent of HTTP; rpc serves it as POST /v1/live.
//
// This package is not for applications; see docs/reference/go-packages.md.
package live

import (
	"bytes"
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/rowlock/rowlock/rpc/internal/slots"
	"github.com/rowlock/rowlock/task"
)

const (
	// refreshInterval is how often a response is refreshed.
	refreshInterval = time.Second
	// delayFactor times the cost of a call is the minimum delay before it is repeated, so that an
	// expensive call uses about 1% of a CPU. The delay is at most maxDelay.
	//
	// The cost is the shorter of the call's last two durations, because one slow call has probably
	// waited for an election. A call that finds the cluster unavailable costs nothing.
	delayFactor = 100
	maxDelay    = 30 * time.Second
	// callTimeout limits the duration of one call.
	callTimeout = 10 * time.Second
	// maxConcurrentCalls limits the calls in progress. Time spent waiting for a slot counts toward
	// a call's duration, and so lengthens its delay.
	maxConcurrentCalls = 16
)

// Call is a read-only API request.
type Call struct {
	Path string // the path and query after /v1/
	Body string // empty for a GET request
	// Sight is equal for callers who get the same response. See access.Visit.Sight.
	Sight string
	// Cheap is set if the call is slow only while it waits for other members. It costs nothing.
	Cheap bool
}

// Caller is a client that follows calls.
type Caller struct {
	Shown http.Header // the headers that authenticate it
	Team  task.Team   // the team that is charged for the calls that it is the first to follow
}

// Answer is the API's response to a call.
type Answer struct {
	Status int
	Body   []byte
	To     *Caller // the caller whose credentials were used
}

// Hub refreshes the calls that have followers.
type Hub struct {
	call  func(context.Context, Call, *Caller) Answer
	slots *slots.Pool
	group sync.WaitGroup

	mu      sync.Mutex // guards the fields below, and every callState and Follower
	calls   map[Call]*callState
	stopped bool
}

// callState is the state of a call that has followers. Each refresh is numbered, starting at 1.
type callState struct {
	followers []*Follower
	answer    Answer
	begun     int // number of the last refresh that started
	done      int // number of the last refresh that finished; 0 if none has
	changed   int // number of the last refresh that changed the response
	end       context.CancelFunc
}

// New returns a Hub that sends its API requests through call.
func New(ask func(context.Context, Call, *Caller) Answer) *Hub {
	return &Hub{call: ask, slots: slots.New(maxConcurrentCalls), calls: map[Call]*callState{}}
}

// Stop ends all calls. Followers get no more updates.
func (h *Hub) Stop() {
	h.mu.Lock()
	h.stopped = true
	for _, s := range h.calls {
		s.end()
	}
	h.mu.Unlock()
	h.group.Wait()
}

// Follower is one client's subscription to a set of calls.
type Follower struct {
	hub         *Hub
	caller      *Caller
	calls       []subscription
	initialized int // number of calls whose first response has been returned
	news        chan struct{}
}

// subscription is a follower's state for one call. Its first response comes from a refresh that
// started after the follower subscribed, so it is never older than data that the client already
// has.
type subscription struct {
	call  Call
	state *callState
	since int // state.begun when the follower subscribed
	seen  int // the last refresh that was returned; 0 if none was
}

func (f *subscription) hasUpdate() bool {
	return f.state.done > f.since && (f.seen == 0 || f.state.changed > f.seen)
}

// Follow subscribes to calls. The caller must call Close on the result.
func (h *Hub) Follow(caller *Caller, calls []Call) *Follower {
	f := &Follower{hub: h, caller: caller, news: make(chan struct{}, 1)}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range calls {
		s := h.calls[c]
		if s == nil {
			ctx, end := context.WithCancel(context.Background())
			s = &callState{end: end}
			h.calls[c] = s
			if !h.stopped {
				h.group.Go(func() { h.run(ctx, c, s, caller.Team) })
			}
		}
		s.followers = append(s.followers, f)
		f.calls = append(f.calls, subscription{call: c, state: s, since: s.begun})
	}
	return f
}

// Close unsubscribes, and stops refreshing the calls that have no other followers.
func (f *Follower) Close() {
	f.hub.mu.Lock()
	defer f.hub.mu.Unlock()
	for _, c := range f.calls {
		at := slices.Index(c.state.followers, f)
		c.state.followers = slices.Delete(c.state.followers, at, at+1)
		if len(c.state.followers) == 0 {
			c.state.end()
			delete(f.hub.calls, c.call)
		}
	}
}

// News returns a channel that is signalled when Changed may have new responses.
func (f *Follower) News() <-chan struct{} { return f.news }

// Changed returns the responses that are new since it was last called, by the index of their call.
func (f *Follower) Changed() map[int]Answer {
	f.hub.mu.Lock()
	defer f.hub.mu.Unlock()
	out := map[int]Answer{}
	for i := range f.calls {
		c := &f.calls[i]
		if !c.hasUpdate() {
			continue
		}
		if c.seen == 0 {
			f.initialized++
		}
		out[i] = c.state.answer
		c.seen = c.state.done
	}
	return out
}

// run refreshes a call until ctx is done.
func (h *Hub) run(ctx context.Context, c Call, s *callState, team task.Team) {
	var previous time.Duration
	for {
		begun := time.Now()
		if h.slots.Wait(ctx, team) != nil {
			return
		}
		answer := h.fetch(ctx, c, s)
		h.slots.Release(team, 1)
		if ctx.Err() != nil {
			return
		}
		h.publish(s, answer)
		now := time.Now()
		took := now.Sub(begun)
		if c.Cheap || answer.Status == http.StatusServiceUnavailable {
			took = 0
		}
		cost := min(took, previous)
		previous = took

		// Aligned to the second, so that a stream can batch updates.
		rest := max(min(delayFactor*cost, maxDelay), now.Truncate(refreshInterval).Add(refreshInterval).Sub(now))
		timer := time.NewTimer(rest)
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return
		}
	}
}

// fetch makes the call with a follower's credentials. If they are no longer valid, it tries those
// of another follower.
func (h *Hub) fetch(ctx context.Context, c Call, s *callState) (a Answer) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for _, caller := range h.begin(s) {
		a = h.call(ctx, c, caller)
		a.To = caller
		if a.Status != http.StatusUnauthorized {
			break
		}
	}
	return a
}

// begin starts a refresh, and returns up to three callers whose credentials it can use.
func (h *Hub) begin(s *callState) (callers []*Caller) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s.begun++
	for _, f := range s.followers[:min(len(s.followers), 3)] {
		callers = append(callers, f.caller)
	}
	return callers
}

// publish stores a response. If the response changed, it notifies every Follower of the call.
// Otherwise it notifies only the followers that have not received a response yet.
func (h *Hub) publish(s *callState, a Answer) {
	h.mu.Lock()
	defer h.mu.Unlock()
	changed := s.done == 0 || s.answer.Status != a.Status || !bytes.Equal(s.answer.Body, a.Body)
	s.done = s.begun
	if changed {
		s.answer = a
		s.changed = s.done
	}
	for _, f := range s.followers {
		if changed || f.initialized < len(f.calls) {
			select {
			case f.news <- struct{}{}:
			default: // a signal is already pending
			}
		}
	}
}
