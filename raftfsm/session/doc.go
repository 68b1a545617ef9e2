// Package session tracks worker sessions on the leader. Heartbeats renew them in memory, without a
// log entry, and only expiry is proposed. The state machine stores each session's leases.
//
// This package is not for applications; see docs/reference/go-packages.md.
package session
