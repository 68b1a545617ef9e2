package raftfsm

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// relay is a TCP proxy in front of a member's Raft port. The member advertises it and listens on another loopback address.
type relay struct {
	delay  atomic.Int64 // nanoseconds before each write of responses
	paused sync.RWMutex // responses wait while it is locked

	mu      sync.Mutex // guards the fields below
	blocked bool
	conns   []net.Conn
}

// newRelay puts a relay in front of the member that will be started with c.
func newRelay(t testing.TB, c *Config) *relay {
	t.Helper()
	listener, err := net.Listen("tcp", c.RaftAddr)
	if err != nil {
		t.Fatal(err)
	}
	host, port, _ := net.SplitHostPort(c.RaftAddr)
	target := net.JoinHostPort("127.0.0.2", port)
	c.AdvertiseHost, c.RaftAddr = host, target
	r := &relay{}
	t.Cleanup(func() {
		_ = listener.Close()
		r.block(true)
	})
	go func() {
		for {
			in, err := listener.Accept()
			if err != nil {
				return
			}
			r.connect(in, target)
		}
	}()
	return r
}

func (r *relay) connect(in net.Conn, target string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.blocked {
		_ = in.Close()
		return
	}
	out, err := net.Dial("tcp", target)
	if err != nil {
		_ = in.Close()
		return
	}
	r.conns = append(r.conns, in, out)
	forward := func(to net.Conn, from io.Reader) {
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}
	go forward(in, slowReader{out, r})
	go forward(out, in)
}

// slowReader holds back the member's responses.
type slowReader struct {
	from  io.Reader
	relay *relay
}

func (s slowReader) Read(p []byte) (int, error) {
	n, err := s.from.Read(p)
	time.Sleep(time.Duration(s.relay.delay.Load())) // fixed wait: the simulated network delay
	s.relay.paused.RLock()
	defer s.relay.paused.RUnlock()
	return n, err
}

// block closes all connections to the member, and sets whether new ones are closed too.
func (r *relay) block(blocked bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.conns {
		_ = c.Close()
	}
	r.blocked, r.conns = blocked, nil
}
