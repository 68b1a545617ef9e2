// Package offline modifies the data directories of stopped members. It restores a backup into new
// directories, recovers a member from quorum loss, rebuilds or repairs a damaged member, assigns a
// new cluster ID to a copy, and sets aside a command that panics. Tests that start members are in
// package raftfsm.
//
// This package is not for applications; see docs/reference/go-packages.md.
package offline

import "errors"

var (
	// ErrRefused means that an operation was refused and changed nothing.
	ErrRefused = errors.New("refused")
	// ErrUnfinished means that a restore into the data directory was interrupted.
	ErrUnfinished = errors.New("the restore is unfinished")
)
