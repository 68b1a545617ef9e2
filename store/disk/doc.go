// Package disk provides the disk primitives that all files in a data directory use: free space
// checks (Room), out-of-space errors (ErrNoSpace, NoSpace), creation with the right owner
// (OpenFile, Mkdir), removal (RemoveNamed), atomic and durable writes (WriteDurably, MoveDurably),
// detection of stalled I/O (Watchdog), and rate limiting for bulk copies (Pacer).
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// Package store defines file names and formats.
package disk
