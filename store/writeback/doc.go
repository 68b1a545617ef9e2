// Package writeback writes large files without stalling other users of the disk.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// A file that is fsynced only at the end stays in the page cache and is then flushed at once. With
// hundreds of megabytes queued, an fsync of the Raft log can take a second. A Writer makes the
// kernel write the file incrementally instead. It does not make the file durable: call Sync at the
// end, which then has little left to flush.
package writeback
