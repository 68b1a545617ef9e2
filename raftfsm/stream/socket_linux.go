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

// controlSocket sets TCP_USER_TIMEOUT. Without it, a write to a peer that has vanished blocks for about 15 minutes.
func controlSocket(_, _ string, raw syscall.RawConn) error {
	var err error
	control := raw.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(userTimeout.Milliseconds()))
	})
	return errors.Join(control, err)
}

// queuedBytes returns how many written bytes the peer has not acknowledged, or 0 if that is unknown.
func queuedBytes(c net.Conn) (n int) {
	socket, ok := c.(syscall.Conn)
	if !ok {
		return 0
	}
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { n, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) }) // fails only if the socket is closed
	}
	return n
}
