// Package suite selects the tests that a plain `go test` leaves out.
//
// System tests need more than Go: root, other programs, the git history, or minutes of real servers. The build tag "system" selects them.
// A file of system tests has that build constraint, and a system test among ordinary ones calls [System].
//
// The long variant of a test uses more seeds or larger data. The environment variable ROWLOCK_TEST_LONG selects it; see [Long].
//
// This package is not for applications; see docs/reference/go-packages.md.
package suite

import (
	"os"
	"testing"
)

// Long reports whether a test should run its long variant: ROWLOCK_TEST_LONG is 1, and -short is not set.
func Long() bool {
	return os.Getenv("ROWLOCK_TEST_LONG") == "1" && !testing.Short()
}

// System skips the test unless it was built with the tag "system".
func System(t testing.TB) {
	t.Helper()
	if !system {
		t.Skip("a system test: run it with -tags system")
	}
}
