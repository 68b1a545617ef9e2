// Package output stores the output of task attempts outside the replicated state. Each member
// stores what workers send to it.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// Storage is best effort. Records are appended to segment files without fsync. The oldest segment
// is removed when the total size or its age exceeds the limit, and whenever disk space is low, well
// before the log or the state is affected. Corruption loses only the damaged records.
//
// A segment (segment.go) is a list of checksummed records. A full segment ends with an index sorted
// by task, so neither memory use nor read cost grows with the stored output. The active segment
// keeps its index in memory. Store (store.go) manages the segments, share.go divides them between
// teams, scan.go recovers a segment without an index, read.go finds a task's records, and erase.go
// overwrites the records of deleted tasks.
package output
