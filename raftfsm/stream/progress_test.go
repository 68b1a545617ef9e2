package stream

import (
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// checker checks a layer's connections when the test says so, instead of on a timer.
type checker struct {
	*Layer
	silences map[string]time.Duration
}

const testStall = 100 * time.Second

func newChecker() checker {
	return checker{&Layer{stallTimeout: testStall}, map[string]time.Duration{}}
}

// pass simulates the checks of a period, and calls each before every one.
func (c checker) pass(d time.Duration, each func()) {
	for range d / (testStall / stallChecks) {
		each()
		c.checkProgress(c.silences)
	}
}

// pipe returns a watched connection without buffers, and its other end.
func (c checker) pipe(t *testing.T, address string) (*raftConn, net.Conn) {
	t.Helper()
	near, far := net.Pipe()
	t.Cleanup(func() { _, _ = near.Close(), far.Close() })
	return c.watch(&memberConn{Conn: near, raw: near, layer: c.Layer}, address), far
}

// call sends a request of the given size and reads a response of one byte, in the background.
func call(c net.Conn, size int) <-chan error {
	result := make(chan error, 1)
	go func() {
		_, err := c.Write(make([]byte, size))
		if err == nil {
			_, err = c.Read(make([]byte, 1))
		}
		result <- err
	}()
	synctest.Wait()
	return result
}

func consume(c net.Conn, size int) {
	_, _ = io.CopyN(io.Discard, c, int64(size))
	synctest.Wait()
}

func send(c net.Conn, size int) {
	_, _ = c.Write(make([]byte, size))
	synctest.Wait()
}

func expectStalled(t *testing.T, what string, c *raftConn, want bool) {
	t.Helper()
	if got := c.stalled.Load(); got != want {
		t.Fatalf("%s: closed as stalled: %t, want %t", what, got, want)
	}
}

func TestSlowRequestHasNoDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newChecker()
		c, far := s.pipe(t, "peer")
		began := time.Now().Add(-time.Second)
		result := call(c, 100*progressUnit)
		s.pass(5*testStall, func() { consume(far, progressUnit) })
		expectStalled(t, "a request that moves", c, false)
		if !s.SentAfter(began) {
			t.Error("the progress of the request is not reported")
		}
		s.pass(testStall, func() {})
		if err := <-result; !errors.Is(err, ErrStalled) {
			t.Errorf("a request that no longer moves: got %v, want ErrStalled", err)
		}
	})
}

func TestWaitForResponseDependsOnHeartbeats(t *testing.T) {
	const extension = 3 * testStall
	const size = int(extension/time.Second) * slowestRate
	for name, x := range map[string]struct {
		heartbeatsTo string
		limit        time.Duration
	}{"the peer responds": {"peer", testStall + extension}, "only another peer responds": {"other", testStall}} {
		synctest.Test(t, func(t *testing.T) {
			s := newChecker()
			heartbeats, responder := s.pipe(t, x.heartbeatsTo)
			heartbeat := func() { call(heartbeats, 1); consume(responder, 1); send(responder, 1) }
			c, far := s.pipe(t, "peer")
			for range 2 { // an answered request does not extend the wait for the next
				call(c, size)
				consume(far, size)
				send(far, 1)
			}
			s.pass(2*longestWait, heartbeat)
			expectStalled(t, name+": an idle connection", c, false)
			call(c, size)
			consume(far, size)
			s.pass(x.limit, heartbeat)
			expectStalled(t, name+": before the limit", c, false)
			s.pass(testStall/stallChecks, heartbeat)
			expectStalled(t, name+": at the limit", c, true)
		})
	}
}

func TestAcceptorWaitsOnlyWithinRequests(t *testing.T) {
	for received, limit := range map[int]time.Duration{2 * progressUnit: testStall, 100: testStall + longestWait} {
		synctest.Test(t, func(t *testing.T) {
			s := newChecker()
			c, far := s.pipe(t, "")
			go func() {
				consume := func(n int64) bool { _, err := io.CopyN(io.Discard, c, n); return err == nil }
				for consume(1 << 20) {
					_, _ = c.Write([]byte{0})
				}
			}()
			send(far, 1<<20)
			consume(far, 1)
			s.pass(2*longestWait, func() {})
			expectStalled(t, "between requests", c, false)
			send(far, received)
			s.pass(limit, func() {})
			expectStalled(t, "before the limit", c, false)
			s.pass(testStall/stallChecks, func() {})
			expectStalled(t, "at the limit", c, true)
		})
	}
}

// TestFrozenPeerIsDisconnected checks the layer with real sockets and its own timer.
func TestFrozenPeerIsDisconnected(t *testing.T) {
	t.Parallel()
	frozen := listen(t, "c1", "")
	s, err := Listen(Config{Addr: "127.0.0.1:0", ClusterID: "c1", Logger: frozen.logger, StallTimeout: 100 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	c, err := s.Dial(raft.ServerAddress(frozen.Addr().String()), 0)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Read(make([]byte, 1)); !errors.Is(err, ErrStalled) {
		t.Errorf("got %v, want ErrStalled", err)
	}
}

// TestBulkFollowsTheLink simulates a writer that always has data, on a link whose rate and round trip change. It must use the link, and
// leave time for a heartbeat within the leader lease.
func TestBulkFollowsTheLink(t *testing.T) {
	var a allowance
	var written int64
	l, now, buffered, acks := link{roundTrip: 2 * time.Millisecond}, time.Unix(1, 0), 0, map[int64]int{}
	for _, x := range []struct{ perMilli, roundTrip int }{{10_000, 2}, {10_000, 100}, {400, 2}, {10_000, 200}} {
		carried, most := 0, 0
		for ms := range 30_000 {
			room := max(a.room(l, written, now), 0)
			sent := min(buffered+room, x.perMilli)
			acks[now.UnixMilli()+int64(x.roundTrip)] += sent
			l.queued += room - acks[now.UnixMilli()]
			written, buffered, now = written+int64(room), buffered+room-sent, now.Add(time.Millisecond)
			if ms >= 29_000 {
				carried, most = carried+sent, max(most, l.queued)
			}
		}
		if carried < 900*x.perMilli || most > 300*x.perMilli {
			t.Errorf("%+v: carried %d bytes in a second with %d in flight, want the full rate with at most 300 ms", x, carried, most)
		}
	}
}
