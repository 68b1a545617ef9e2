// Package workers implements 'rowlock workers', which inspects, drains and evicts connected
// workers. Package serve implements 'rowlock worker', which runs tasks.
//
// This package is not for applications; see docs/reference/go-packages.md.
package workers
