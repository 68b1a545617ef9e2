// Package audit implements 'rowlock audit', which reads and verifies a cluster's audit log.
//
// This package is not for applications; see docs/reference/go-packages.md.
package audit
