package process

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
)

// Reserved ports are below the ephemeral range, which starts at 32768 on Linux. The kernel therefore cannot assign one to another listener
// or to an outgoing connection while its server is down.
const (
	firstPort = 10_000
	lastPort  = 32_000
	portTries = 1_000
)

// Reservation is a set of unused loopback TCP addresses.
type Reservation struct {
	Addrs []string

	holds []io.Closer
}

// Reserve reserves n addresses until Release is called. It holds a UDP socket on each port, so that other processes that call Reserve
// choose other ports.
func Reserve(n int) (*Reservation, error) {
	r := &Reservation{}
	for range portTries {
		addr := fmt.Sprintf("127.0.0.1:%d", firstPort+rand.IntN(lastPort-firstPort))
		hold, err := net.ListenPacket("udp", addr)
		if err != nil {
			continue // already reserved
		}
		listener, err := net.Listen("tcp", addr)
		if err != nil {
			_ = hold.Close() // the socket was never used
			continue
		}
		_ = listener.Close() // the listener only tested the port
		r.holds = append(r.holds, hold)
		if r.Addrs = append(r.Addrs, addr); len(r.Addrs) == n {
			return r, nil
		}
	}
	r.Release()
	return nil, fmt.Errorf("found only %d free ports of %d in %d tries", len(r.Addrs), n, portTries)
}

// Release releases the addresses. It does nothing if r is nil.
func (r *Reservation) Release() {
	if r == nil {
		return
	}
	for _, hold := range r.holds {
		_ = hold.Close() // the socket was never used
	}
	r.holds = nil
}
