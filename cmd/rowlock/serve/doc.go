// Package serve implements the long-running commands: 'rowlock server', 'rowlock dev' and 'rowlock
// worker'.
//
// This package is not for applications; see docs/reference/go-packages.md.
package serve
