// Package schedule implements 'rowlock schedule', and the file format of 'schedule export' and
// 'schedule apply'. The servers compute the tick times.
//
// This package is not for applications; see docs/reference/go-packages.md.
package schedule
