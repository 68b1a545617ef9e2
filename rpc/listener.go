package rpc

import (
	"net"
	"sync"
	"sync/atomic"
)

// boundedListener limits open connections, so that clients cannot use up the file descriptors that
// the log and the state file need. It closes excess connections immediately. If it left them in the
// accept queue, other clients would wait behind them.
type boundedListener struct {
	net.Listener
	limit   int64
	open    atomic.Int64
	refused atomic.Uint64
}

func (l *boundedListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if l.open.Add(1) <= l.limit {
			return &countedConn{Conn: conn, done: sync.OnceFunc(func() { l.open.Add(-1) })}, nil
		}
		l.open.Add(-1)
		l.refused.Add(1)
		_ = conn.Close() // no data was exchanged
	}
}

// countedConn decrements its listener's count when it is closed.
type countedConn struct {
	net.Conn
	done func()
}

func (c *countedConn) Close() error {
	c.done()
	return c.Conn.Close()
}
