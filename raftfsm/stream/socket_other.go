//go:build !linux

package stream

import (
	"net"
	"syscall"
)

// controlSocket does nothing. TCP_USER_TIMEOUT is specific to Linux, so other systems take longer to detect a peer that has vanished.
func controlSocket(_, _ string, _ syscall.RawConn) error { return nil }

// queuedBytes returns 0. On these systems, data that drains from the socket's buffer is invisible progress.
func queuedBytes(net.Conn) int { return 0 }
