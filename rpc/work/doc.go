// Package work serves worker sessions and leases, over the Work stream or unary requests, and
// contains the dispatcher that assigns tasks to workers.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// A worker's session is replicated; its stream is not. A workStream is one Work stream, served by
// two goroutines: one receives and proposes, and the other sends from the outbox. A leaseRequester
// is the dispatcher's record of a stream: how many leases it wants, holds and has requested. A
// Lease or Exchange request also has one. Requesters, streams and the dispatcher share the
// dispatcher's mutex; dispatcher.go states the invariant that it protects.
//
// The dispatcher runs on the leader. It proposes Lease commands in three ways, fastest first:
//
//   - With new tasks. If an entry that is about to be sealed has tasks for a waiting worker, the
//     Lease command is added to it (Companions), so one write makes a task both durable and leased.
//   - With outcomes. An outcome frees capacity, and the Lease for that capacity goes in the same
//     entry.
//   - Separately, after an entry makes tasks pending or a worker frees capacity (dispatcher_loop.go).
//
// When several workers wait for the same tasks, deal.go chooses among them by turn (wait_list.go)
// and load (session_load.go).
//
// # Lease reconciliation
//
// A worker's heartbeat carries a digest of its leases. If the digest differs from the state
// machine's, the worker sends the full list. A lease that is missing from the list for 5 s counts
// as lost, which uses no attempt. A lease that the state machine does not have is revoked. When a
// worker reconnects on a new stream, its list takes effect immediately.
//
// Exchange relies on this after a failover, because its request IDs are kept only in the leader's
// memory (replay_cache.go).
package work
