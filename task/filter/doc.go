// Package filter selects tasks with CEL expressions (the Common Expression Language, cel.dev), and
// computes the fingerprints that group similar errors.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// Only proposers and readers use it. The state machine never evaluates a filter, because the result
// depends on this package's version and on the clock. Commands carry the matching task IDs instead.
package filter
