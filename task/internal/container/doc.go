// Package container has the generic data structures of the state machine. They are deterministic,
// keep their items in few large allocations, and are not safe for concurrent use.
package container
