package stream

import (
	"errors"
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// userTimeout is how long sent data may stay unacknowledged before a connection counts as dead.
const userTimeout = 5 * time.Second

// controlSocket sets TCP_USER_TIMEOUT. Without it, a write to a peer that has vanished blocks for
// about 15 minutes.
func controlSocket(_, _ string, raw syscall.RawConn) error {
	var err error
	control := raw.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(userTimeout.Milliseconds()))
	})
	return errors.Join(control, err)
}

// tcpEstablished is the kernel's TCP_ESTABLISHED.
const tcpEstablished = 1

// measure returns the kernel's view of a connection. It returns the zero link if either side has
// closed the connection.
func measure(c net.Conn) (l link) {
	socket, ok := c.(syscall.Conn)
	if !ok {
		return l
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return l
	}
	_ = raw.Control(func(fd uintptr) { // fails only if the socket is closed
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil && info.State == tcpEstablished {
			l.roundTrip = time.Duration(info.Min_rtt) * time.Microsecond
			l.queued, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ)
		}
	})
	return l
}
