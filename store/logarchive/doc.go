// Package logarchive archives the Raft log. Together with a full backup, the archives can
// reconstruct the state at any point that they cover.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// A log archive is an archive of the kind "log". Its body has one record per applied log entry,
// including Raft's own entries, so the indexes are consecutive:
//
//	index 8 bytes · term 8 bytes · type 1 byte · length of the data 4 bytes · data · CRC-32C of all of that 4 bytes
//
// Integers are big-endian. The body depends only on the entries, so every member produces the same
// body for the same entries.
//
// # The chain
//
// An archive's manifest identifies the preceding entry by index and term, and the preceding archive
// by the SHA-256 of its uncompressed body. Archives may overlap: two members can archive the same
// entries around a leader change, and small archives are merged once before they are removed.
// Overlapping entries must be identical. A reader stops with an error at a mismatch or a gap.
package logarchive
