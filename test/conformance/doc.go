// Package conformance runs the scenarios in sdk/conformance with the Go SDK (packages client and worker) against a real server, which it
// kills during the run.
//
// This package is not for applications; see docs/reference/go-packages.md.
package conformance
