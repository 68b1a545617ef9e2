// Package store persists a member's state file, Raft log and identity in one data directory (Dir),
// which one process locks at a time. It builds on package disk.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// # The state file
//
// state.db is a bbolt file that holds the state as of one log entry (Position). The Raft log is the
// write-ahead log. Store.Commit advances the file from one checkpoint to the next atomically, so a
// crash leaves either the old or the new checkpoint. A checkpoint with many large values takes
// several transactions (garbage.go). The buckets and their keys, with big-endian integers, are:
//
//	meta             format, position, garbage
//	record_N         the records of task.Kind N, by the machine's key
//	task             ID: header, record, payload of up to 4 KiB
//	payload          ID: larger payloads; a change of the task doesn't rewrite them
//	history          queue(4) first sequence(8): a chunk of consecutive finished tasks
//	history_id       ID>>10(8) queue(4) first sequence of the run(8): where these IDs are in the history
//	history_mark     queue(4): the watermark, below which nothing is served
//	history_deleted  queue(4) sequence(8): a deleted task of the history
//
// # Corruption detection
//
// bbolt has no checksums on data pages, so every value carries a CRC-32C of its key and contents. A
// payload has its own checksum, which is copied unchanged from the live task to the history so that
// corrupt data never gets a fresh checksum. The meta bucket also keeps a digest of every other
// bucket: the number of records and the sum of their hashes.
//
// Opening a file walks all its pages (pages.Check), requires the exact layout that bbolt writes,
// and compares the digests. This detects a corrupt header, key, size or pointer, and a missing or
// stale record. The contents of a record or payload are verified when they are read. Corruption is
// reported as ErrCorrupt, as are panics and memory faults inside bbolt. If a meta page is damaged,
// for example by a torn write, the file opens at the previous commit, which is consistent and
// records its own position. While the file is open, a read that finds nothing checks for damage
// around its key (absent.go).
//
// # The log
//
// raft.db is a raft-boltdb file with the terms and votes. Entries are stored either in segments
// (package wal, log_segments.go) or in raft.db; log_kind.go converts between the two. In raft.db,
// LogStore splits entries into pieces, with a checksum (log_seal.go). It rejects a file that lacks
// a bucket, an entry or a vote (log_walk.go), and tracks the size of the log.
//
// # Errors
//
// ErrNoSpace from Commit or the log means that nothing changed: free disk space and retry. Any
// other write error is fatal. The state of the disk is unknown after a failed fsync, so the process
// must exit and recover from what is on disk.
package store
