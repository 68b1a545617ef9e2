package client

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
)

// Every member accepts every call. A follower forwards most of them, which costs as much as serving
// them, and names the leader. The client moves to the leader once it has connected. If the leader
// is unreachable, as behind a load balancer, the client stays.

const (
	// leaderHeader names the leader to which a member forwarded the call.
	leaderHeader = "rowlock-leader"
	// leaderConnectTimeout bounds connecting to the leader. A worker waits for that before it starts.
	leaderConnectTimeout = time.Second
	// firstPause is how long an unreachable address is avoided; its machine may only have been
	// busy. The pause doubles with each attempt, up to longestPause, because behind a load balancer
	// the leader is never reachable.
	firstPause, longestPause = 5 * time.Second, 5 * time.Minute
)

// leaderSwitch tracks attempts to connect to the leader.
type leaderSwitch struct {
	ended   chan struct{}    // closed when the current attempt ends; nil if there is none
	avoided map[string]pause // unreachable addresses
}

// pause is how long an address is avoided.
type pause struct {
	length time.Duration
	end    time.Time
}

// errMoved ends a worker's stream at a follower before it receives tasks. The worker reconnects to
// the leader.
var errMoved = &Error{Code: codes.Unavailable, Reason: reasonMoved, Message: "the client has switched to the leader"}

func leaderIn(header metadata.MD) string {
	if v := header.Get(leaderHeader); len(v) > 0 {
		return v[0]
	}
	return ""
}

// switchInBackground runs toLeader in the background.
func (p *pool) switchInBackground(ep *endpoint, leader string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.closed && p.switching.ended == nil {
		p.background.Go(func() { p.toLeader(ep, leader) })
	}
}

// toLeader replaces the current endpoint with the leader if that is reachable, and reports whether
// it did.
func (p *pool) toLeader(ep *endpoint, leader string) bool {
	next := p.beginSwitch(ep, leader)
	if next == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(p.ctx, leaderConnectTimeout)
	defer cancel()
	return p.finishSwitch(ep, next, next.connect(ctx))
}

// beginSwitch starts a switch from ep and returns the leader's endpoint. It returns nil if no
// switch should be attempted now.
func (p *pool) beginSwitch(ep *endpoint, leader string) *endpoint {
	addr, err := completeAddr(leader)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil || p.closed || p.switching.ended != nil || p.current.Load() != ep || ep.addr == addr ||
		time.Now().Before(p.switching.avoided[addr].end) {
		return nil
	}
	next := p.known(addr)
	if next == nil && len(p.endpoints) < maxEndpoints {
		next, _ = p.dial(addr)
	}
	if next != nil {
		p.switching.ended = make(chan struct{})
	}
	return next
}

// finishSwitch completes the switch that beginSwitch started, and reports whether the current
// endpoint changed.
func (p *pool) finishSwitch(ep, next *endpoint, connected bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	defer close(p.switching.ended)
	p.switching.ended = nil
	known := slices.Contains(p.endpoints, next)
	if !connected || p.closed {
		if !known {
			_ = next.conn.Close()
		}
		if p.switching.avoided == nil || len(p.switching.avoided) >= maxEndpoints {
			p.switching.avoided = map[string]pause{}
		}
		length := min(max(firstPause, 2*p.switching.avoided[next.addr].length), longestPause)
		p.switching.avoided[next.addr] = pause{length: length, end: time.Now().Add(length)}
		return false
	}
	delete(p.switching.avoided, next.addr)
	if !known {
		p.endpoints = append(p.endpoints, next)
	}
	if p.current.Load() != ep {
		return false // the current endpoint has changed in the meantime
	}
	p.current.Store(next)
	return true
}

// move ends a stream that a follower serves, if the leader is reachable.
func (s *stream) move() {
	header, err := s.Header()
	if err != nil {
		return
	}
	if leader := leaderIn(header); leader != "" && (s.pool.toLeader(s.endpoint, leader) || s.pool.movedTo(s.endpoint, leader)) {
		s.wait.cancel(errMoved)
	}
}

// movedTo reports whether another call has replaced ep with the leader. It waits for a move that is
// in progress.
func (p *pool) movedTo(ep *endpoint, leader string) bool {
	p.mu.Lock()
	ended := p.switching.ended
	p.mu.Unlock()
	if ended != nil {
		<-ended // within leaderConnectTimeout
	}
	addr, err := completeAddr(leader)
	current := p.current.Load()
	return err == nil && current != ep && current.addr == addr
}
