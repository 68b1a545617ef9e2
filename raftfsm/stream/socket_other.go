//go:build !linux

package stream

import (
	"net"
	"syscall"
)

// controlSocket does nothing. TCP_USER_TIMEOUT is specific to Linux, so other systems take longer
// to detect a peer that has vanished.
func controlSocket(_, _ string, _ syscall.RawConn) error { return nil }

// measure returns the zero link. On these systems bulk writes are not limited, and data that drains
// from a socket is invisible progress.
func measure(net.Conn) link { return link{} }
