// Package wal is a write-ahead log of numbered, opaque entries. An append is one write and one
// fdatasync into preallocated space.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// # Files
//
// A log is a directory of consecutively numbered segments, NNNNNNNNNNNNNNNN.wal. Only the newest
// segment is written, and only at its end. Because its space is preallocated, an append changes no
// file system metadata, which would also have to be synced.
//
// When a segment is half full, the next file is prepared in the background, either zero-filled or
// recycled from an obsolete segment. It becomes part of the log when the previous segment is
// sealed. If it is not ready by then, the current segment grows.
//
// A segment is a header followed by big-endian records, each aligned to 8 bytes:
//
//	salt(4) kind(1) last(1) 0(2) index(8) size(4) batch(4) body CRC(4) header CRC(4) body
//
// Both checksums are CRC-32C. The header CRC covers the record's offset in the file and the
// preceding header fields.
//
// Each segment has its own salt, so stale data in a recycled file is not mistaken for records.
// batch is the offset of the first record of the same append, and last marks the final record of
// that append.
//
// The segment header holds the segment's number and salt, the file's initial size, and the log's
// next index when the segment was started. Until then that index has all bits set, so that a
// prepared segment is not mistaken for an empty log if the active one goes missing.
//
// Acknowledged records are never modified, and a segment header changes only before the segment is
// part of the log. A deletion is also a record, so Open replays the segments in order.
//
// # Crash recovery
//
// An append is atomic. An incomplete batch at the end of the log was never acknowledged, and is
// dropped. If a later batch was started, the incomplete one was acknowledged, and the file is
// corrupt. A missing segment or an unreadable record before the end is also corruption.
//
// Damage that extends to the end of the records looks like a torn write, and drops every batch that
// it overlaps. Close therefore writes the end position to the file "closed", and Open rejects a log
// that ends before that position:
//
//	segment number(8) offset(8) CRC-32C(4)
//
// Entries deleted from the front may reappear after a crash, because DeleteFront is persisted with
// the next append.
package wal
