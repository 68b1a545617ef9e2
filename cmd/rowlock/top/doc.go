// Package top implements 'rowlock top', a terminal version of the dashboard overview. overview.go
// computes the figures, frame.go renders them, and screen.go updates the screen.
//
// This package is not for applications; see docs/reference/go-packages.md.
package top
