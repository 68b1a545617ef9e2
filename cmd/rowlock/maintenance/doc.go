// Package maintenance implements 'rowlock check' and 'rowlock vacuum' for running and stopped
// members. It handles flags, prompts and reports; package store does the work on the files.
//
// This package is not for applications; see docs/reference/go-packages.md.
package maintenance
