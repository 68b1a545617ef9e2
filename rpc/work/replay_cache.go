package work

import (
	"slices"
	"sync"
	"unsafe"

	"github.com/rowlock/rowlock/task"
)

// The limits of a replayCache.
const (
	maxSessionReplays     = 64
	maxSessionReplayBytes = 8 << 20
	maxReplayBytes        = 64 << 20
)

// replayCache holds the tasks of recent Exchange responses, by session and request ID. It is not
// replicated, because exchanges are frequent enough to evict the request IDs of producers from the
// request log. If a response is missing, its retry leases other tasks, and heartbeats release the
// original ones.
type replayCache struct {
	mu       sync.Mutex // guards the fields below and every sessionReplays; no other lock is acquired under it
	sessions map[uint64]*sessionReplays
	bytes    int
}

type sessionReplays struct {
	claims    map[string]*claim // by request ID
	responses []*response       // oldest first
	bytes     int
}

// response is immutable.
type response struct {
	requestID string
	tasks     []task.Leased
	bytes     int
}

// claim is the exclusive use of a request ID by a request in flight.
type claim struct {
	session   uint64
	requestID string
	polls     bool          // the request may wait for tasks
	previous  []task.Leased // of the last response with this ID; some of the leases may have ended
	done      chan struct{} // closed by release
}

// acquire claims a request ID. If another request has it, acquire returns that request's claim and
// false.
func (c *replayCache) acquire(session uint64, requestID string, polls bool) (*claim, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.sessions[session]
	if s == nil {
		if c.sessions == nil {
			c.sessions = map[uint64]*sessionReplays{}
		}
		s = &sessionReplays{claims: map[string]*claim{}}
		c.sessions[session] = s
	}
	if other := s.claims[requestID]; other != nil {
		return other, false
	}
	own := &claim{session: session, requestID: requestID, polls: polls, done: make(chan struct{})}
	if i := slices.IndexFunc(s.responses, func(r *response) bool { return r.requestID == requestID }); i >= 0 {
		own.previous = s.responses[i].tasks
	}
	s.claims[requestID] = own
	return own, true
}

// release ends a claim, and records tasks as its response unless there are none. If a limit is
// exceeded, it evicts responses of the same session: first those that the ended function returns,
// and then the oldest.
func (c *replayCache) release(own *claim, tasks []task.Leased, ended func([]*response) []*response) {
	defer close(own.done)
	added := &response{requestID: own.requestID, tasks: slices.Clone(tasks)} // tasks may be part of a larger grant
	for i := range tasks {
		added.bytes += retainedBytes(&tasks[i])
	}
	if len(tasks) > 0 && c.wouldExceed(own.session, added.bytes) {
		c.prune(own.session, ended)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.sessions[own.session]
	if s == nil || s.claims[own.requestID] != own { // the session or the leadership has ended
		return
	}
	delete(s.claims, own.requestID)
	if len(tasks) > 0 {
		c.remove(s, func(r *response) bool { return r.requestID == own.requestID })
		s.responses = append(s.responses, added)
		s.bytes += added.bytes
		c.bytes += added.bytes
	}
	for len(s.responses) > 0 && c.exceeds(s, 0, 0) {
		oldest := s.responses[0]
		c.remove(s, func(r *response) bool { return r == oldest })
	}
	if len(s.claims)+len(s.responses) == 0 {
		delete(c.sessions, own.session)
	}
}

// retainedBytes estimates the memory that a cached task keeps alive.
func retainedBytes(t *task.Leased) int {
	return int(unsafe.Sizeof(*t)) + t.Size() + len(t.FairKey) + len(t.TraceContext)
}

func (c *replayCache) wouldExceed(session uint64, bytes int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.sessions[session]
	return s != nil && c.exceeds(s, 1, bytes)
}

// exceeds reports whether additional responses and bytes would put a session over a limit. The
// caller must hold mu.
func (c *replayCache) exceeds(s *sessionReplays, responses, bytes int) bool {
	return len(s.responses)+responses > maxSessionReplays || s.bytes+bytes > maxSessionReplayBytes || c.bytes+bytes > maxReplayBytes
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
	var list []*response
	c.mu.Lock()
	s := c.sessions[session]
	if s != nil {
		list = slices.Clone(s.responses)
	}
	c.mu.Unlock()
	if len(list) == 0 {
		return
	}
	list = ended(list)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.sessions[session] == s {
		c.remove(s, func(r *response) bool { return slices.Contains(list, r) })
	}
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

func (c *replayCache) size() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes
}
