// Package members implements gRPC between cluster members: limits and connections that keep long
// requests from blocking short ones (long_calls.go and lanes.go), peer requests (peer.go), and
// forwarding to the leader (forward.go).
//
// This package is not for applications; see docs/reference/go-packages.md.
package members
