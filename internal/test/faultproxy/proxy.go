// Package faultproxy is a TCP proxy for tests and benchmarks. It can delay, throttle, pause, cut and block the connections that pass
// through it.
//
// This package is not for applications; see docs/reference/go-packages.md.
package faultproxy

import (
	"bytes"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// chunksInFlight is how many reads one direction of a connection can hold back. It is far more than a server writes in a round trip.
	chunksInFlight = 4096
	// maxPrefix is the length limit of the prefix given to Block, in bytes.
	maxPrefix = 64
)

// Proxy forwards connections to one target.
type Proxy struct {
	// Requests is the direction from the clients to the target, and Responses the opposite one.
	Requests, Responses Direction

	listener  net.Listener
	target    string
	forwarded atomic.Int64
	running   sync.WaitGroup

	mu      sync.Mutex // guards the fields below, and each link's first bytes
	links   map[*link]struct{}
	blocked bool
	prefix  []byte // which connections are blocked
}

// Direction holds the faults of one direction of all connections.
type Direction struct {
	delay   atomic.Int64
	resumed atomic.Pointer[chan struct{}] // nil unless paused
	limit   bandwidth
}

// SetDelay delays every byte by the same time, however many are in flight, as a long cable does.
func (d *Direction) SetDelay(delay time.Duration) { d.delay.Store(int64(delay)) }

// SetRate limits the combined rate of all connections, in bytes per second. 0 removes the limit. Connections take turns, as on a link with
// fair queueing, and a sender that exceeds the rate blocks once the socket buffers are full.
func (d *Direction) SetRate(bytesPerSecond int64) { d.limit.rate.Store(bytesPerSecond) }

// Pause holds back data and keeps the connections open, as a frozen host does.
func (d *Direction) Pause() {
	resumed := make(chan struct{})
	d.resumed.CompareAndSwap(nil, &resumed)
}

// Resume delivers the data that Pause held back.
func (d *Direction) Resume() {
	if resumed := d.resumed.Swap(nil); resumed != nil {
		close(*resumed)
	}
}

// link is a client's connection and the corresponding connection to the target.
type link struct {
	client net.Conn
	first  []byte // the client's first maxPrefix bytes
	closed chan struct{}
	close  func()
}

// Start listens at addr, which may have port 0, and forwards to target until Close.
func Start(addr, target string) (*Proxy, error) {
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	p := &Proxy{listener: listener, target: target, links: map[*link]struct{}{}}
	p.running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			p.running.Go(func() { p.serve(client) })
		}
	})
	return p, nil
}

// Addr returns the address at which the proxy listens.
func (p *Proxy) Addr() string { return p.listener.Addr().String() }

// Forwarded returns the number of bytes delivered in both directions.
func (p *Proxy) Forwarded() int64 { return p.forwarded.Load() }

// Cut closes the open connections. Clients can reconnect.
func (p *Proxy) Cut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for l := range p.links {
		l.close()
	}
}

// Block closes the open and future connections whose first request bytes are prefix. An empty prefix blocks all connections.
func (p *Proxy) Block(prefix string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.blocked, p.prefix = true, []byte(prefix)
	for l := range p.links {
		if p.blocks(l.first) {
			l.close()
		}
	}
}

// Unblock ends the effect of Block.
func (p *Proxy) Unblock() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.blocked = false
}

// Close closes the listener and all connections, and waits for the proxy's goroutines. It may be called more than once.
func (p *Proxy) Close() {
	_ = p.listener.Close()
	p.Block("")
	p.running.Wait()
}

// blocks reports whether a connection that began with these bytes is blocked. p.mu must be held.
func (p *Proxy) blocks(first []byte) bool { return p.blocked && bytes.HasPrefix(first, p.prefix) }

// admit records the link and its next request bytes, and reports whether the link may stay open.
func (p *Proxy) admit(l *link, request []byte) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.links[l] = struct{}{}
	l.first = append(l.first, request[:min(len(request), maxPrefix-len(l.first))]...)
	return !p.blocks(l.first)
}

func (p *Proxy) serve(client net.Conn) {
	defer client.Close()
	p.mu.Lock()
	blocked := p.blocks(nil)
	p.mu.Unlock()
	if blocked { // The target must not see a connection open and close.
		return
	}
	server, err := net.Dial("tcp", p.target)
	if err != nil {
		return
	}
	l := &link{client: client, closed: make(chan struct{})}
	l.close = sync.OnceFunc(func() {
		close(l.closed)
		_, _ = client.Close(), server.Close()
	})
	if p.admit(l, nil) {
		var directions sync.WaitGroup
		directions.Go(func() { p.forward(l, &p.Requests, client, server) })
		p.forward(l, &p.Responses, server, client)
		directions.Wait()
	}
	l.close()
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.links, l)
}

type chunk struct {
	data []byte
	due  time.Time
}

// forward copies one direction of a link until it ends, and then passes the end on.
func (p *Proxy) forward(l *link, d *Direction, from, to net.Conn) {
	chunks := make(chan chunk, chunksInFlight)
	go func() {
		defer close(chunks)
		for buffer := make([]byte, 256<<10); ; {
			n, err := from.Read(buffer[:d.limit.turn(len(buffer))])
			if err != nil {
				return
			}
			d.limit.wait(n, l.closed)
			if from == l.client && !p.admit(l, buffer[:n]) {
				l.close()
				return
			}
			chunks <- chunk{data: slices.Clone(buffer[:n]), due: time.Now().Add(time.Duration(d.delay.Load()))}
		}
	}()
	var timer preciseTimer
	defer timer.close()
	for c := range chunks { // After an error, this loop discards chunks until the reader has ended.
		if err := p.deliver(l, d, to, c, &timer); err != nil {
			l.close()
		}
	}
	if conn, ok := to.(*net.TCPConn); ok {
		_ = conn.CloseWrite() // the peer may be gone
	}
}

// deliver writes a chunk once it is due and its direction is not paused.
func (p *Proxy) deliver(l *link, d *Direction, to net.Conn, c chunk, timer *preciseTimer) error {
	if wait := time.Until(c.due); wait > 0 {
		if err := timer.sleep(wait); err != nil {
			return err
		}
	}
	if resumed := d.resumed.Load(); resumed != nil {
		select {
		case <-*resumed:
		case <-l.closed:
			return net.ErrClosed
		}
	}
	p.forwarded.Add(int64(len(c.data)))
	_, err := to.Write(c.data)
	return err
}
