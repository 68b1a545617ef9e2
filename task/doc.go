// Package task is the replicated state machine: tasks, queues, leases and sessions, and the single table of transitions between their
// states. It is pure: it uses no clock, I/O, randomness, goroutines or locks, and no result depends on map order. The same commands produce
// the same state and results on every member.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// Commands are grouped into entries (AppendHeader, AppendCommand), one per Raft log entry. Apply applies an entry and returns its results
// and effects as values. The entry carries the time, jitter seeds and all other nondeterministic input.
//
// The package does no persistence. Freeze, Capture and Committed expose changes as a Checkpoint, and a Loader rebuilds a machine from
// stored records.
//
// # Code map
//
// Commands: command.go defines most command types, and the *_command.go files define those for schedules, batches, journals and bulk
// operations. encode.go and opcode.go define their log encoding, and entry.go groups them. apply.go dispatches each command, and result.go
// defines the results.
//
// Task lifecycle: enqueue.go creates tasks. transition.go has the transition table and the only function that changes a task's state.
// lease.go selects and leases tasks, finish.go handles outcomes, tick.go fires timers, admin.go handles operator commands, and history.go
// accounts for finished tasks.
//
//	dispatch order              ready_tree.go, ready_lane.go; dispatch_keys.go, fair_key.go, singleton.go, sticky.go, rate_limit.go
//	queues                      queue.go, queue_settings.go, dead_letter.go
//	workers                     session.go, queue_pattern.go
//	unique keys, request IDs    unique.go; producer.go, request.go
//	dependencies                depend.go, parent.go; graph.go and workflow.go for whole graphs
//	batches                     batch.go, batch_callback.go, batch_results.go
//	durable steps               journal.go (encoding), journal_value.go; journal_write.go, journal_wait.go, journal_child.go,
//	                            journal_failure.go, journal_race.go, journal_signal.go, journal_mailbox.go, journal_cancel.go,
//	                            journal_keys.go, journal_state.go, journal_retry.go, journal_rerun.go, journal_import.go
//	schedules                   schedule.go, schedule_fire.go, schedule_overlap.go, schedule_group.go, schedule_ledger.go
//	corrections                 correct.go
//	bulk operations             operation.go
//	API records and audit log   document.go, audit.go
//	purges and cancellations    sweep.go
//	events and metrics          event.go, position.go, activity.go, tally.go
//	quotas                      quota.go, quota_meter.go (use), quota_need.go (admission), quota_error.go; quota_delay.go, schedule_delay.go
//	limits and memory use       evict.go, footprint.go
//	import, restore             import.go, import_validate.go; restore.go, counters.go
//	setting the time back       time_rewind*.go, time_shift.go; time_rewind_level6.go serves only old logs and mixed clusters
//
// Larger subjects have their read API in a *_view.go file and their persistent form in a *_record.go file, or in record.go for tasks,
// queues and sessions. slab.go (hot task fields), cold.go (rare fields), arena.go, index.go and container.go (generic data structures)
// manage memory. search.go serves queries over many tasks from summary_index.go. checkpoint.go and load.go save and load the state, hash.go
// compares it between members, check.go recomputes it to verify invariants, and repair.go reconstructs what a damaged file lacks. level.go
// defines the feature gates.
package task
