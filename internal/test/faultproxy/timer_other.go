//go:build !linux

package faultproxy

import "time"

// preciseTimer is only as precise as Go's timers on this system.
type preciseTimer struct{}

func (*preciseTimer) sleep(d time.Duration) error {
	time.Sleep(d)
	return nil
}

func (*preciseTimer) close() {}
