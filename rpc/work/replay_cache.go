package work

import (
	"slices"
	"sync"
	"unsafe"

	"github.com/rowlock/rowlock/task"
)

// Exchange is the unary method with which a worker reports outcomes and leases tasks. A worker that
// loses the response retries the request with the same request ID, and should get the same tasks
// instead of leasing more. The leader keeps recent responses so that it can replay them, which
// means returning their tasks again.
//
// A request first claims its ID with acquire, so that a retry cannot run at the same time as the
// original. The claim has the tasks of the previous response, if there is one. release ends the
// claim and records the new response. exchange_replay.go decides which tasks are replayed.

// The limits of a replayCache.
const (
	maxSessionReplays     = 64       // responses of one session
	maxSessionReplayBytes = 8 << 20  // bytes of one session
	maxReplayBytes        = 64 << 20 // bytes of all sessions
)

// replayCache holds the tasks of recent Exchange responses, by session and request ID.
//
// The cache is not replicated. The replicated request log, which deduplicates other requests, has a
// limited size, and exchanges are frequent enough to evict the request IDs of producers from it. If
// a response is missing from the cache, the retry leases other tasks. The original leases are then
// released, because the worker's heartbeats do not list them.
type replayCache struct {
	// mu guards the fields below and every sessionReplays. No other lock is acquired under it.
	mu       sync.Mutex
	sessions map[uint64]*sessionReplays
	bytes    int // the sum of sessionReplays.bytes
}

// sessionReplays is one session's part of a replayCache.
type sessionReplays struct {
	claims    map[string]*claim // by request ID
	responses []*response       // oldest first
	bytes     int               // the sum of response.bytes
}

// response has the tasks that were returned for a request ID. It is immutable.
type response struct {
	requestID string
	tasks     []task.Leased
	bytes     int
}

// newCachedResponse returns a response with a copy of tasks, which may be part of a larger grant.
func newCachedResponse(requestID string, tasks []task.Leased) *response {
	cached := &response{requestID: requestID, tasks: slices.Clone(tasks)}
	for i := range tasks {
		cached.bytes += retainedBytes(&tasks[i])
	}
	return cached
}

// claim is the exclusive use of a request ID by a request in flight.
type claim struct {
	session   uint64
	requestID string
	polls     bool          // the request may wait for tasks
	previous  []task.Leased // tasks of the last response with this ID; some leases may have ended
	done      chan struct{} // closed by release
}

// acquire claims a request ID. If another request has it, acquire returns that request's claim and
// false.
func (c *replayCache) acquire(session uint64, requestID string, polls bool) (*claim, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	replays := c.sessions[session]
	if replays == nil {
		if c.sessions == nil {
			c.sessions = map[uint64]*sessionReplays{}
		}
		replays = &sessionReplays{claims: map[string]*claim{}}
		c.sessions[session] = replays
	}
	if other := replays.claims[requestID]; other != nil {
		return other, false
	}

	own := &claim{
		session:   session,
		requestID: requestID,
		polls:     polls,
		previous:  replays.tasksOf(requestID),
		done:      make(chan struct{}),
	}
	replays.claims[requestID] = own
	return own, true
}

// tasksOf returns the tasks of the response with a request ID, or nil if there is none.
func (s *sessionReplays) tasksOf(requestID string) []task.Leased {
	for _, r := range s.responses {
		if r.requestID == requestID {
			return r.tasks
		}
	}
	return nil
}

// release ends a claim, and records tasks as its response unless there are none. If a limit is
// exceeded, it evicts responses of the same session: first those that the ended function selects as
// obsolete, and then the oldest.
func (c *replayCache) release(
	own *claim, tasks []task.Leased, ended func([]*response) []*response,
) {
	defer close(own.done)

	// Prune before locking, because ended must not be called under mu.
	added := newCachedResponse(own.requestID, tasks)
	if len(tasks) > 0 && c.wouldExceed(own.session, added.bytes) {
		c.prune(own.session, ended)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	replays := c.sessions[own.session]
	if replays == nil || replays.claims[own.requestID] != own {
		return // the session or the leadership has ended
	}
	delete(replays.claims, own.requestID)

	if len(tasks) > 0 {
		c.remove(replays, func(r *response) bool { return r.requestID == own.requestID })
		replays.responses = append(replays.responses, added)
		replays.bytes += added.bytes
		c.bytes += added.bytes
	}

	for len(replays.responses) > 0 && c.exceeds(replays, 0 /* responses */, 0 /* bytes */) {
		oldest := replays.responses[0]
		c.remove(replays, func(r *response) bool { return r == oldest })
	}
	if len(replays.claims) == 0 && len(replays.responses) == 0 {
		delete(c.sessions, own.session)
	}
}

// retainedBytes estimates the memory that a cached task keeps alive.
func retainedBytes(t *task.Leased) int {
	return int(unsafe.Sizeof(*t)) + t.Size() + len(t.FairKey) + len(t.TraceContext)
}

// wouldExceed reports whether one more response of the given size would put a session over a limit.
func (c *replayCache) wouldExceed(session uint64, bytes int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	replays := c.sessions[session]
	return replays != nil && c.exceeds(replays, 1 /* responses */, bytes)
}

// exceeds reports whether additional responses and bytes would put a session over a limit. The
// caller must hold mu.
func (c *replayCache) exceeds(s *sessionReplays, responses, bytes int) bool {
	return len(s.responses)+responses > maxSessionReplays ||
		s.bytes+bytes > maxSessionReplayBytes ||
		c.bytes+bytes > maxReplayBytes
}

// remove drops the matching responses of a session. The caller must hold mu.
func (c *replayCache) remove(s *sessionReplays, match func(*response) bool) {
	s.responses = slices.DeleteFunc(s.responses, func(r *response) bool {
		if !match(r) {
			return false
		}
		s.bytes -= r.bytes
		c.bytes -= r.bytes
		return true
	})
}

// prune drops the session's responses that the ended function returns. It calls ended without
// holding mu.
func (c *replayCache) prune(session uint64, ended func([]*response) []*response) {
	var cached []*response
	c.mu.Lock()
	replays := c.sessions[session]
	if replays != nil {
		cached = slices.Clone(replays.responses)
	}
	c.mu.Unlock()
	if len(cached) == 0 {
		return
	}

	obsolete := ended(cached)

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.sessions[session] != replays {
		return // it was dropped while mu was not held, and its bytes are no longer counted
	}
	c.remove(replays, func(r *response) bool { return slices.Contains(obsolete, r) })
}

// forget drops the given sessions, or all of them if sessions is nil.
func (c *replayCache) forget(sessions []uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if sessions == nil {
		c.sessions = nil
		c.bytes = 0
	}
	for _, id := range sessions {
		if s := c.sessions[id]; s != nil {
			c.bytes -= s.bytes
			delete(c.sessions, id)
		}
	}
}

// size returns the estimated bytes of all responses.
func (c *replayCache) size() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes
}
