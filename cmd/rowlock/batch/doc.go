// Package batch implements 'rowlock batch', which creates, inspects, closes and cancels batches.
// Package task implements 'rowlock enqueue --batch', which adds tasks to them.
//
// This package is not for applications; see docs/reference/go-packages.md.
package batch
