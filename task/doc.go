// Package task is the replicated state machine: tasks, queues, leases and sessions, and the single
// table of transitions between their states. It is pure: it uses no clock, I/O, randomness,
// goroutines or locks, and no result depends on map order. The same commands produce the same state
// and results on every member.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// Commands are grouped into entries (AppendHeader, AppendCommand), one per Raft log entry. Apply
// applies an entry and returns its results and effects as values. The entry carries the time,
// jitter seeds and all other nondeterministic input.
//
// The package does no persistence. Freeze, Capture and Committed expose changes as a Checkpoint,
// and a Loader rebuilds a machine from stored records.
//
// Machine has the rules, and only the state's owner holds one. Readers get a View, which has the
// queries. README.md lists the files by subject, and says which changes need a feature level.
//
// Two rules hold across subjects: one function changes a task's state, by the transition table, and
// the state time never decreases, except in a rewind, which corrects the stored times.
//
// # A task in memory
//
// A task is live until it finishes or is deleted. Most functions take it as a slot, its position
// in the slab of tasks, and the record at that position. To keep a backlog small, its fields are
// in four parts:
//
//   - The record has the fields that every task needs.
//   - The shape has those that many tasks share, such as the queue and kind.
//   - The extra is added for a lease, a deadline or a dead letter. slab.extra reads it, and
//     slab.extend returns it for writing.
//   - The cold fields are the rare ones. Like payloads, they are bytes in an arena, so coldOf
//     decodes a copy that setCold must store again.
//
// Machine.touch must precede every change, so that the task is saved and hashed again.
//
// # Shared mechanisms
//
// A subject, such as batches, keeps its state in a type of its own, which is a field of Machine. Its
// rules are methods of that type or of its records, and take the machine as an argument. Only its
// own files touch its fields. It connects to the rest as follows:
//
//   - Each of its commands implements Command, and has a row in commandTypes.
//   - Each kind of record has a row in recordKinds, which serves loading, checkpoints, the state
//     hash, timers, the footprint, rewinding and Check.
//   - level.go names what each feature level allows, and tail.go says how an encoding gains a field.
//
// Holds (holdTable) are the model for a new subject. docs/ARCHITECTURE.md lists the steps.
package task
