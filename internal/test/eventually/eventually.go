// Package eventually lets a test wait for a condition, in real or fake time.
//
// This package is not for applications; see docs/reference/go-packages.md.
package eventually

import (
	"runtime/pprof"
	"strings"
	"testing"
	"time"
)

// True fails the test unless the condition holds within 90 seconds. what describes the condition.
func True(t testing.TB, what string, condition func() bool) {
	t.Helper()
	Within(t, 90*time.Second, what, condition)
}

// Within is like True, with another timeout. It polls at intervals that grow from 1 ms to 16 ms, and prints all goroutines if it fails.
func Within(t testing.TB, timeout time.Duration, what string, condition func() bool) {
	t.Helper()
	deadline := time.Now().Add(timeout)
	for polls := 0; !condition(); polls++ {
		if time.Now().After(deadline) {
			var stacks strings.Builder
			_ = pprof.Lookup("goroutine").WriteTo(&stacks, 1) // writes to a strings.Builder cannot fail
			t.Fatalf("goroutines:\n%s\ntimed out after %s waiting for: %s", stacks.String(), timeout, what)
		}
		time.Sleep(time.Millisecond << min(polls/4, 4))
	}
}
