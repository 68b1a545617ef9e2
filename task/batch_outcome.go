package task

import (
	"iter"
	"slices"
)

// The outcome of a batch (batch.go) says how it has ended. It is derived from the batch and from
// the tasks of its callbacks, and is not stored. A failed batch is one that needs an operator: work
// that should have followed it has not happened, and will not happen by itself.
//
// Invariant: batches.failed lists exactly the batches whose outcome is BatchFailed.

// BatchOutcome says how a batch has ended.
type BatchOutcome uint8

// The outcomes. A batch has the first that applies.
const (
	// BatchUnended means that the batch is open, or has waiting or running tasks.
	BatchUnended BatchOutcome = iota
	// BatchCancelled means that the batch was cancelled.
	BatchCancelled
	// BatchFailed means that dead letters hold up on_success, or that a callback is a dead letter or
	// was finally refused.
	BatchFailed
	// BatchIncomplete means that the batch expired, or that some of its tasks did not complete.
	BatchIncomplete
	// BatchSucceeded means that all its tasks completed. Its callbacks may not have run yet.
	BatchSucceeded
)

// String returns the name that users see, which is empty for BatchUnended.
func (o BatchOutcome) String() string {
	return [...]string{"", "cancelled", "failed", "incomplete", "succeeded"}[o]
}

// BatchFailure says why a batch has failed.
type BatchFailure struct {
	Batch    ID
	Schedule ID // the schedule that created the batch, or 0
	At       Time
	// Callback is the callback that is held up, is a dead letter or was refused.
	Callback CallbackKind
	// DeadLetters counts the members that hold up the callback. It is 0 if the callback itself
	// has failed.
	DeadLetters uint64
	// Task is the oldest of those members, or the callback's dead letter. It is 0 if the callback
	// was refused.
	Task ID
}

// outcomeOfBatch returns a batch's outcome.
func (m *Machine) outcomeOfBatch(b *batch) BatchOutcome {
	switch {
	case b.ended == 0:
		return BatchUnended
	case b.cancelled:
		return BatchCancelled
	case b.awaitsRetry() || m.failedCallback(b) != callbackKinds:
		return BatchFailed
	case !b.isWhole() || b.counts.DeadLetter > 0:
		return BatchIncomplete
	}
	return BatchSucceeded
}

// isWhole reports whether a batch can still succeed, because nothing of it has been given up.
func (b *batch) isWhole() bool {
	return !b.cancelled && !b.expired && b.counts.Cancelled+b.counts.Deleted == 0
}

// awaitsRetry reports whether a batch has ended, and only its dead letters hold up on_success.
func (b *batch) awaitsRetry() bool {
	waits := b.callbacks[CallbackSuccess].state == CallbackWaiting
	return waits && b.ended != 0 && b.counts.DeadLetter > 0 && b.isWhole()
}

// failedCallback returns the first callback that is a dead letter or was finally refused, or
// callbackKinds. The code Existing is no refusal: the callback's unique mode has asked for it.
func (m *Machine) failedCallback(b *batch) CallbackKind {
	for kind := range b.callbacks {
		callback := &b.callbacks[kind]
		refused := callback.state == CallbackDone && callback.code.Err() != nil
		if refused || (callback.live && m.LiveState(callback.task) == DeadLetter) {
			return CallbackKind(kind)
		}
	}
	return callbackKinds
}

// neverFires reports whether a callback waits for a condition that can no longer be met.
func (b *batch) neverFires(kind CallbackKind) bool {
	if b.callbacks[kind].state != CallbackWaiting {
		return false
	}
	return (kind == CallbackSuccess && !b.isWhole()) || (kind == CallbackDeath && b.ended != 0)
}

// noteOutcome updates batches.failed. It must follow every change that can affect a batch's outcome.
func (m *Machine) noteOutcome(b *batch) {
	if m.outcomeOfBatch(b) == BatchFailed {
		insertID(&m.batches.failed, b.id)
	} else {
		removeID(&m.batches.failed, b.id)
	}
}

// noteCallbackState is called when a task has become a dead letter or has stopped being one.
func (m *Machine) noteCallbackState(task ID) {
	for _, id := range m.batches.byCallback[task] {
		m.noteOutcome(m.batches.byID[id])
	}
}

// failureOfBatch describes a failed batch.
func (m *Machine) failureOfBatch(b *batch) BatchFailure {
	failure := BatchFailure{Batch: b.id, Schedule: b.schedule, At: b.ended}
	if b.awaitsRetry() {
		failure.Callback = CallbackSuccess
		failure.DeadLetters = b.counts.DeadLetter
		for id := range b.deadLetters.from(0) {
			failure.Task = id
			break
		}
		return failure
	}

	failure.Callback = m.failedCallback(b)
	callback := &b.callbacks[failure.Callback]
	failedAt := callback.at
	if callback.live {
		failure.Task = callback.task
		failedAt = m.tasks.extra(m.tasks.at(m.index.get(callback.task))).at
	}
	failure.At = max(failure.At, failedAt)
	return failure
}

// FailedBatches yields the failed batches, oldest first, each with the queue that reports it.
func (m *Machine) FailedBatches() iter.Seq2[string, BatchFailure] {
	return func(yield func(string, BatchFailure) bool) {
		for _, id := range m.batches.failed {
			batch := m.batches.byID[id]
			failure := m.failureOfBatch(batch)
			if !yield(m.queueOfFailure(batch, &failure), failure) {
				return
			}
		}
	}
}

// queueOfFailure returns the queue in which a failure's task died, or which refused its callback. If
// that queue does not exist, it returns the queue that has the dead letter, or else one of the
// members' queues. The result is empty if there is none.
func (m *Machine) queueOfFailure(b *batch, failure *BatchFailure) string {
	var names []string
	if slot := m.index.get(failure.Task); slot != 0 {
		rec := m.tasks.at(slot)
		names = append(names, m.coldOf(rec).origin, m.queueOf(rec).name)
	} else {
		names = append(names, b.callbacks[failure.Callback].newTask().Queue)
		for _, hold := range b.holds {
			names = append(names, m.queues[hold.queue].name)
		}
	}

	i := slices.IndexFunc(names, func(name string) bool { return m.queueNames[name] != nil })
	if i < 0 {
		return ""
	}
	return m.queueNames[names[i]].name
}
