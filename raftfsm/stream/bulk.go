package stream

import (
	"net"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// MinBulk is the number of bytes that a bulk connection may always have in flight.
	MinBulk = 16 << 10
	// bulkPeriod bounds the delay that a bulk connection causes. It is half of the default leader
	// lease.
	bulkPeriod = 250 * time.Millisecond
)

// Bulk returns a layer that dials the connections on which followers catch up. It accepts none, and
// must be closed exactly once.
//
// TCP fills the buffer of the slowest link on its path. If that is the leader's own link, a backlog
// for one follower delays the heartbeats to all, and the leader steps down. A bulk connection
// therefore has no more in flight than the peer acknowledged in the last bulkPeriod.
func (s *Layer) Bulk() raft.StreamLayer { return bulkLayer{s, make(chan struct{})} }

type bulkLayer struct {
	*Layer
	done chan struct{}
}

func (b bulkLayer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, err := b.Layer.Dial(address, timeout)
	if c, ok := conn.(*raftConn); ok {
		c.bulk = &allowance{}
	}
	return conn, err
}

func (b bulkLayer) Accept() (net.Conn, error) {
	<-b.done
	return nil, net.ErrClosed
}

func (b bulkLayer) Close() error {
	close(b.done)
	return nil
}

// link is the kernel's view of a connection. It is zero if that is unknown or the connection is
// closed.
type link struct {
	queued    int           // bytes in the socket that the peer has not acknowledged
	roundTrip time.Duration // the shortest one of the last few minutes
}

// allowance counts the bytes that the peer of a bulk connection acknowledges per period.
type allowance struct {
	previous int64     // in the previous period
	began    time.Time // start of the current period
	acked    int64     // the total at that time
}

// room returns how many bytes may be written now. written is the total written so far.
func (a *allowance) room(l link, written int64, now time.Time) int {
	acked := written - int64(l.queued)
	period := max(bulkPeriod, 2*l.roundTrip) // a distant peer acknowledges nothing in less than a round trip
	if elapsed := now.Sub(a.began); elapsed > period {
		*a = allowance{previous: (acked - a.acked) / int64(elapsed/period), began: now, acked: acked}
	}
	return int(min(max(MinBulk, a.previous, acked-a.acked)-int64(l.queued), progressUnit))
}

// awaitRoom waits until the connection may write, and returns how many bytes.
func (c *raftConn) awaitRoom() int {
	for c.bulk != nil {
		if room := c.bulk.room(measure(c.socket), c.written.Load(), time.Now()); room >= MinBulk/4 {
			return room
		}
		time.Sleep(time.Millisecond)
	}
	return progressUnit
}
