//go:build !linux

package stream

import "syscall"

// controlSocket does nothing. TCP_USER_TIMEOUT is specific to Linux, so other systems take longer to detect a peer that has vanished.
func controlSocket(_, _ string, _ syscall.RawConn) error { return nil }
