// Package queue implements 'rowlock queue', which manages whole queues. Package task has the
// commands for individual tasks and dead letters.
//
// This package is not for applications; see docs/reference/go-packages.md.
package queue
