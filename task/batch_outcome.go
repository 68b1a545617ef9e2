package task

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
	// BatchFailed means that dead letters hold up on_success, that cancelled or deleted members rule
	// it out, or that a callback is a dead letter or was finally refused.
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

// outcome returns a batch's outcome.
func (b *batch) outcome(m *Machine) BatchOutcome {
	switch {
	case b.ended == 0:
		return BatchUnended
	case b.cancelled:
		return BatchCancelled
	case b.awaitsRetry() || b.hasLostSuccess(m) || b.failedCallback(m) != callbackKinds:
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

// hasLostSuccess reports whether on_success can never fire because members were cancelled or deleted.
// An expired batch has not lost it: its creator never finished it, and has usually started over.
func (b *batch) hasLostSuccess(m *Machine) bool {
	waits := b.callbacks[CallbackSuccess].state == CallbackWaiting
	return m.level >= levelLostSuccess && waits && !b.expired && b.hasDroppedTasks()
}

// failedCallback returns the first callback that is a dead letter or was finally refused, or
// callbackKinds. The code Existing is no refusal: the callback's unique mode has asked for it.
func (b *batch) failedCallback(m *Machine) CallbackKind {
	for kind := range b.callbacks {
		callback := &b.callbacks[kind]
		refused := callback.state == CallbackDone && callback.code.Err() != nil
		if refused || (callback.live && m.liveState(callback.task) == DeadLetter) {
			return CallbackKind(kind)
		}
	}
	return callbackKinds
}

// noteOutcome updates batches.failed. It must follow every change that can affect a batch's outcome.
func (b *batch) noteOutcome(m *Machine) {
	if b.outcome(m) == BatchFailed {
		insertID(&m.batches.failed, b.id)
	} else {
		removeID(&m.batches.failed, b.id)
	}
}

// noteOutcomes calls noteOutcome for every batch.
func (t *batchTable) noteOutcomes(m *Machine) {
	for _, id := range t.order {
		if batch := t.byID[id]; batch != nil {
			batch.noteOutcome(m)
		}
	}
}

// noteCallbackState is called when a task has become a dead letter or has stopped being one.
func (t *batchTable) noteCallbackState(m *Machine, task ID) {
	for _, id := range t.byCallback[task] {
		t.byID[id].noteOutcome(m)
	}
}
