//go:build !faultinject

package main

import "time"

// wallClock returns the current time.
func wallClock() time.Time { return time.Now() }
