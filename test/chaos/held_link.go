package chaos

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"
)

// heldLink carries all connections of one client, and can hold back what the client sends. Unlike a cut, it later delivers even the data
// of connections that the client has closed meanwhile.
type heldLink struct {
	connect func(context.Context, string) (net.Conn, error)

	mu      sync.Mutex // guards the fields below, and keeps the writes in order
	holding bool
	held    []func()
}

func (k *heldLink) dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := k.connect(ctx, addr)
	if err != nil {
		return nil, err
	}
	return &heldConn{Conn: conn, link: k}, nil
}

// hold holds back all data until release is called.
func (k *heldLink) hold() (release func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.holding = true
	return func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		for _, send := range k.held {
			send()
		}
		k.holding, k.held = false, nil
	}
}

// postpone reports whether the link is held, in which case send runs when it is released.
func (k *heldLink) postpone(send func()) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.holding {
		k.held = append(k.held, send)
	}
	return k.holding
}

type heldConn struct {
	net.Conn
	link *heldLink
}

func (c *heldConn) Write(b []byte) (int, error) {
	data := slices.Clone(b)
	if c.link.postpone(func() { _, _ = c.Conn.Write(data) }) { // the server may have closed the connection by then
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func (c *heldConn) Close() error {
	if c.link.postpone(func() { c.Conn.Close() }) {
		return c.SetReadDeadline(time.Now()) // ends the client's read, as closing would
	}
	return c.Conn.Close()
}
