// Package message validates tasks and other fields that many API messages share, enforces their
// limits, and converts them to and from state machine values.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// A validation error is one sentence that names the field. Fields that only one service uses, such
// as queue settings, are handled by that service.
package message
