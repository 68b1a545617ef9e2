// Package e2e tests the real binary. It builds the binary once per run, starts it on loopback, uses it as users do, kills and pauses it,
// fills its disk, and sends it invalid input. The tests need the build tag "system".
//
// This package is not for applications; see docs/reference/go-packages.md.
package e2e
