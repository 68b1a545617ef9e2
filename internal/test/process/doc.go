// Package process runs the rowlock binary for tests and demos. It builds and starts the binary, waits for log lines, sends signals, and
// waits for it to exit. A child process never outlives its parent.
//
// This package is not for applications; see docs/reference/go-packages.md.
package process
