package store

import (
	"errors"
	"fmt"
	"runtime/debug"
	"syscall"

	"github.com/rowlock/rowlock/internal/base/nodeerror"
	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/store/pages"
)

var (
	// ErrLocked means that another process is using the data directory.
	ErrLocked = nodeerror.ErrLocked
	// ErrCorrupt means that data on disk differs from what was written. The error message gives the
	// location.
	ErrCorrupt = pages.ErrCorrupt
	// ErrNoSpace means that the disk is full. Nothing was changed, and the call can be retried when
	// space is available.
	ErrNoSpace = disk.ErrNoSpace
	// ErrNotFound means that the requested payload, result or journal value does not exist.
	ErrNotFound = errors.New("not found")
	// ErrClosed is returned by calls after Close.
	ErrClosed = errors.New("store is closed")
	// ErrFormat means that the file was written by a newer version. Such a file is not damaged, and
	// never causes ErrCorrupt.
	ErrFormat = pages.ErrFormat
)

// IsDamage reports whether an error from a member's files means that they differ from what was
// written, or that the disk cannot read them.
func IsDamage(err error) bool { return errors.Is(err, ErrCorrupt) || errors.Is(err, syscall.EIO) }

// corrupt returns an ErrCorrupt that names the damaged bucket and key.
func corrupt(bucket string, key []byte, what string) error {
	return fmt.Errorf("%w: bucket %s, key %x: %s", ErrCorrupt, bucket, key, what)
}

// guard calls fn, which accesses bbolt's pages, and converts a panic or memory fault into
// ErrCorrupt. Those occur when a page is damaged or the mapped file has been truncated.
//
// fn must run code from outside this package through callback, or a bug in that code would be
// reported as corruption.
func guard(fn func() error) (err error) {
	old := debug.SetPanicOnFault(true)
	defer func() {
		debug.SetPanicOnFault(old)
		r := recover()
		if bug, ok := r.(callbackPanic); ok {
			panic(bug.value)
		}
		if r != nil {
			err = fmt.Errorf("%w: reading the file: %v", ErrCorrupt, r)
		}
	}()
	return fn()
}

// callbackPanic carries the value of a panic in the caller's code through guard.
type callbackPanic struct{ value any }

// callback runs the caller's code within guard, which then passes its panics on. A memory fault is
// still corruption, because that code reads the mapped file.
func callback(fn func() bool) bool {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case interface{ Addr() uintptr }:
			panic(r)
		default:
			panic(callbackPanic{r})
		}
	}()
	return fn()
}
