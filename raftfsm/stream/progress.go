package stream

import (
	"errors"
	"net"
	"sync/atomic"
	"time"

	"github.com/rowlock/rowlock/internal/base/aligned"
)

// A Raft connection has no deadline for a whole message, because a message can have any size and a
// link any speed. Instead, the layer closes a connection if a read or write waits for
// Config.StallTimeout and no data moves.
//
// Two kinds of progress are invisible to the sender: data that drains from the buffers of a proxy,
// and a follower that verifies and loads a snapshot. A sender therefore waits longer, in proportion
// to the bytes that are unanswered, but only while the same address responds on another connection,
// as it does to heartbeats. A frozen peer gets no such extension.

const (
	// DefaultStallTimeout is the default of Config.StallTimeout.
	DefaultStallTimeout = 10 * time.Second
	// stallChecks is the number of checks per stall timeout. Time is counted in checks, so that a
	// pause of this process counts as only one.
	stallChecks = 10
	// slowestRate is the rate that is assumed for invisible progress, in bytes per second.
	slowestRate = 16 << 10
	// longestWait bounds every wait without visible progress.
	longestWait = 10 * time.Minute
	// progressUnit is the most that one write passes to the socket, because the progress of a write
	// is visible only when it returns.
	progressUnit = 64 << 10
)

// ErrStalled means that a connection was closed because the peer stopped sending or receiving.
var ErrStalled = errors.New("the connection has stalled")

// raftConn is a Raft connection that records its progress. The dialer sends requests, and the
// acceptor responds to each of them.
type raftConn struct {
	net.Conn
	layer   *Layer
	socket  net.Conn // underlying TCP connection
	address string   // the dialed address; empty if the connection was accepted

	reading    atomic.Bool  // a Read is in progress
	writing    atomic.Bool  // a Write is in progress
	read       atomic.Int64 // total bytes
	written    atomic.Int64 // total bytes
	unanswered atomic.Int64 // bytes of the requests that may still await a response
	answered   atomic.Bool  // the dialer has read since it last wrote
	stalled    atomic.Bool  // the layer has closed the connection for lack of progress

	// bulk limits how much Write passes to the socket (see awaitRoom). It is nil unless Layer.Bulk
	// dialed the connection, and only Write uses it.
	bulk *allowance

	// The fields below are used only by Layer.checkProgress.
	last  progress      // as of the previous check
	quiet time.Duration // how long the connection has been waited on without progress
}

// progress holds a connection's byte counts. Two values differ if the connection has moved data
// between them.
type progress struct {
	read, written int64
	queued        int // bytes in the socket's send queue; see link
}

// watch returns a connection that the layer closes if it stalls. address is empty for an accepted
// connection.
func (s *Layer) watch(c *memberConn, address string) *raftConn {
	watched := &raftConn{Conn: c, layer: s, socket: c.raw, address: address}
	s.watched.Store(watched, nil)
	return watched
}

func (c *raftConn) dialed() bool { return c.address != "" }

func (c *raftConn) Read(b []byte) (int, error) {
	c.reading.Store(true)
	defer c.reading.Store(false)

	n, err := c.Conn.Read(b)
	c.read.Add(int64(n))
	if c.dialed() {
		c.answered.Store(true)
	} else {
		c.unanswered.Add(int64(n))
	}
	return n, c.explain(err)
}

func (c *raftConn) Write(b []byte) (n int, err error) {
	c.countUnanswered(len(b))
	c.writing.Store(true)
	defer c.writing.Store(false)

	for n < len(b) && err == nil {
		room := c.awaitRoom()
		end := min(n+room, len(b))

		var written int
		written, err = c.Conn.Write(b[n:end])
		c.written.Add(int64(written))
		n += written
	}
	return n, c.explain(err)
}

// countUnanswered updates c.unanswered for a write of size bytes.
func (c *raftConn) countUnanswered(size int) {
	if !c.dialed() {
		c.unanswered.Store(0) // the acceptor is writing the response
		return
	}

	// A pipeline keeps reading until all requests are answered. If the dialer has read a response
	// and is not reading any more, no earlier request is left.
	answered := c.answered.Swap(false)
	if answered && !c.reading.Load() {
		c.unanswered.Store(0)
	}
	c.unanswered.Add(int64(size))
}

func (c *raftConn) Close() error {
	c.layer.watched.Delete(c)
	return c.Conn.Close()
}

// explain replaces an I/O error with ErrStalled if the layer caused it by closing the connection.
func (c *raftConn) explain(err error) error {
	if err != nil && c.stalled.Load() {
		return ErrStalled
	}
	return err
}

// waits reports whether this side is waiting for the peer. An acceptor that reads between two
// requests is idle.
func (c *raftConn) waits() bool {
	switch {
	case c.writing.Load():
		return true
	case c.reading.Load():
		return c.dialed() || c.unanswered.Load() > 0
	}
	return false
}

// extension returns how long the connection may be quiet beyond the stall timeout. responds reports
// whether the dialed address has recently responded on any connection.
func (c *raftConn) extension(responds bool) time.Duration {
	unanswered := c.unanswered.Load()
	switch {
	case c.dialed() && responds:
		seconds := min(unanswered/slowestRate, int64(longestWait/time.Second))
		return time.Duration(seconds) * time.Second
	case !c.dialed() && c.reading.Load() && unanswered < progressUnit:
		// A leader copies its state file between the header of a snapshot and the contents. Waiting
		// for so little data holds no resources.
		return longestWait
	}
	return 0
}

// watchProgress closes stalled connections until the layer is closed.
func (s *Layer) watchProgress() {
	defer s.wg.Done()
	tick := aligned.NewTicker(s.stallTimeout / stallChecks)
	defer tick.Stop()

	sinceResponse := map[string]time.Duration{}
	for {
		select {
		case <-s.closed:
			return
		case <-tick.C:
			s.checkProgress(sinceResponse)
		}
	}
}

// checkProgress checks all Raft connections once. sinceResponse holds the dialed addresses that
// have responded within the stall timeout, each with the time since its last response.
func (s *Layer) checkProgress(sinceResponse map[string]time.Duration) {
	step := s.stallTimeout / stallChecks
	for address := range sinceResponse {
		sinceResponse[address] += step
		if sinceResponse[address] >= s.stallTimeout {
			delete(sinceResponse, address)
		}
	}

	for key := range s.watched.Range {
		conn, _ := key.(*raftConn)
		s.checkConn(conn, step, sinceResponse)
	}
}

// checkConn records the progress that a connection has made since the previous check, which was
// step ago, and closes it if it has stalled.
func (s *Layer) checkConn(
	c *raftConn, step time.Duration, sinceResponse map[string]time.Duration,
) {
	before := c.last
	c.last = progress{
		read:    c.read.Load(),
		written: c.written.Load(),
		queued:  measure(c.socket).queued,
	}
	moved := c.last != before

	if c.dialed() {
		switch {
		case c.last.read != before.read: // the peer has responded
			sinceResponse[c.address] = 0
		case moved && c.unanswered.Load() > progressUnit: // a large request is being sent
			s.sent.Store(new(time.Now()))
		}
	}

	c.quiet += step
	if moved || !c.waits() {
		c.quiet = 0
	}
	_, responds := sinceResponse[c.address]
	if c.quiet >= s.stallTimeout+c.extension(responds) {
		c.stalled.Store(true)
		_ = c.Close()
	}
}

// SentAfter reports whether a large Raft request has been seen to make progress after t, without
// being answered yet.
func (s *Layer) SentAfter(t time.Time) bool {
	sent := s.sent.Load()
	return sent != nil && sent.After(t)
}
