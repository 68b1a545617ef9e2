package client

import (
	"slices"
	"time"
)

// The limits of one request.
const (
	// maxBatchTasks and maxBatchBytes are a fifth of the 10,000 tasks and a quarter of the 4
	// MiB that the servers accept. Smaller requests let several be in flight at the same time.
	maxBatchTasks = 2_000
	maxBatchBytes = 1 << 20

	// A batch that is about an eighth full is sent even while others are in flight. A smaller one
	// usually waits and grows, because small requests only delay each other (ADR 6).
	largeBatchTasks = 256
	largeBatchBytes = 128 << 10

	// maxTaskBytes is the size limit of one task: a request of 4 MiB, less room for its other
	// fields.
	maxTaskBytes = 4<<20 - 64<<10
)

// batch holds the tasks of one enqueue request, from one or several concurrent calls of Enqueue
// or EnqueueMany. It is unrelated to the public batch API in batch.go.
//
// The producer (producer.go) adds tasks until one of its sender goroutines takes the batch and
// delivers it (delivery.go). The callers wait for done. A caller that stops waiting withdraws its
// task by setting it to nil, which keeps the other indexes valid.
//
// Invariant: tasks does not change while inFlight is set, and maybeSent implies inFlight. A task
// that a server may have seen is therefore never withdrawn.
type batch struct {
	name   string    // the caller's request ID, if any; the batch then belongs to that call alone
	caller *caller   // whose credentials it is sent with; nil for the client's own
	began  time.Time // when the first task was added

	// Guarded by producer.mu.
	tasks     []encoded
	calls     []int     // the index of the first task of each call but the first
	bytes     int       // the total size of the tasks that were added
	inFlight  bool      // a request with its tasks may have been sent
	maybeSent bool      // a request may have reached a server
	until     time.Time // when the sender gives up; zero before the first failure

	// Written by the sender before it closes done.
	done     chan struct{}
	receipts []Receipt // one for each task, in order
}

// newBatch returns an empty batch for the tasks of a caller, which may be nil.
func newBatch(by *caller) *batch {
	return &batch{caller: by, began: time.Now(), done: make(chan struct{})}
}

// hasSpace reports whether a task of the given size can join the batch. A task above
// maxBatchBytes gets a batch of its own.
func (b *batch) hasSpace(size int) bool {
	return b.name == "" && len(b.tasks) < maxBatchTasks && b.bytes+size <= maxBatchBytes
}

// large reports whether the batch is sent even while others are in flight.
func (b *batch) large() bool {
	return b.name != "" || len(b.tasks) >= largeBatchTasks || b.bytes >= largeBatchBytes
}

// add appends a task and returns its index.
func (b *batch) add(t encoded, size int) int {
	b.tasks = append(b.tasks, t)
	b.bytes += size
	return len(b.tasks) - 1
}

// middleCall returns the index at which tasks[from:to] can be halved without dividing a call.
// It reports false if they are from one call.
func (b *batch) middleCall(from, to int) (int, bool) {
	first, _ := slices.BinarySearch(b.calls, from+1)
	end, _ := slices.BinarySearch(b.calls, to)
	if first == end {
		return 0, false
	}
	return b.calls[(first+end)/2], true
}

// withoutWithdrawn returns the tasks whose callers still wait. It does not modify tasks.
func withoutWithdrawn(tasks []encoded) []encoded {
	withdrawn := func(t encoded) bool { return t == nil }
	if !slices.ContainsFunc(tasks, withdrawn) {
		return tasks
	}
	return slices.DeleteFunc(slices.Clone(tasks), withdrawn)
}
