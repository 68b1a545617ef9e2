// Package operation implements 'rowlock operation', and the Runner with which other commands start
// a bulk operation on the tasks that their flags select.
//
// This package is not for applications; see docs/reference/go-packages.md.
package operation
