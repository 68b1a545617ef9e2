// Package raftfsm implements a cluster member on top of Raft. It replicates commands with group
// commit, applies the log to the state machine, checkpoints the state file, and runs the leader's
// duties.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// The proposer, the FSM adapter, the checkpointer, leadership and the consistencyChecker share
// locks, and so share this package. Components that need none of those locks are separate packages
// that take functions and values, never the Node: identity, stream, offline, and the leader's
// clock, calendar and session. Package store defines the file formats. README.md lists the files by
// subject.
//
// In comments, Raft is the algorithm, and raft in lower case is the library
// github.com/hashicorp/raft. A reference such as raft#503 names one of that library's issues.
//
// # Write path
//
// Submit encodes commands on the caller's goroutine and queues them. The flusher goroutine seals
// the queue into an entry as soon as an in-flight slot is free, so a single command never waits and
// concurrent commands share an entry. The dispatcher may add commands that respond to those in the
// entry (Companions). After Raft commits the entry, Raft's FSM goroutine applies it under the lock.
// If this member proposed the entry, each caller then receives its results.
//
//	callers -> proposer (queue) -> flusher (seal) -> raft -> fsm (apply) -> deliverer (results, effects) -> callers
//
// # The state file
//
// The Raft log is the write-ahead log. About once a second, the checkpointer freezes the state
// machine, captures the changes while entries continue to be applied, and writes them in one
// transaction with the entry's index, term and membership. The state file also serves as the Raft
// snapshot: the snapshot store reports the state file's position, so the two cannot disagree.
// Entries at or below that position are never applied again.
//
// # Guarantees
//
//   - Results are delivered after a quorum has committed the entry and this member has applied it.
//     ErrUnknownOutcome means that the entry may or may not be committed. Any other error from
//     Propose means that it never will be.
//   - A member accepts commands, serves linearizable reads and calls the dispatcher only while it
//     is the leader, has applied all entries from earlier terms (a barrier), and has rebuilt its
//     leader-only state.
//   - State hashes are compared continuously (checksum.go, consistency_checker.go). A member whose
//     state differs from the majority's at the same entry exits and refuses to start again.
//   - After a failure that leaves the disk or the state machine in an unknown state, Run returns an
//     error and the process exits. It recovers from durable state on restart.
package raftfsm
