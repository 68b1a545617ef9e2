// Package memory lets the state machine keep millions of tasks in a few large allocations, which the
// garbage collector need not scan: an Arena has their bytes, and an Index finds them by ID.
package memory
