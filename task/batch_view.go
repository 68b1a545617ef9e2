package task

import "slices"

// Batch is a copy of a batch. It remains valid when the machine changes.
type Batch struct {
	ID        ID
	Name      string
	Owner     BatchOwner
	CreatedAt Time
	ClosedAt  Time // 0 while the batch is open
	EndedAt   Time // when it was closed and all its tasks had ended, or 0
	ExpiresAt Time // idle deadline; 0 if it is closed or has waiting or running tasks
	Idle      Duration
	Counts    Counts
	Cancelled bool                         // cancelled by a request or by its schedule
	Expired   bool                         // closed by the idle timeout
	Callbacks [callbackKinds]BatchCallback // by CallbackKind

	Schedule ID // the schedule that created it, directly or through a task, or 0
	Outcome  BatchOutcome
	Failure  BatchFailure // zero unless Outcome is BatchFailed

	// ResultsDropped reports that some finished members have left the history, through retention or
	// the deletion of their queue.
	ResultsDropped bool
}

// BatchCallback describes one callback of a batch.
type BatchCallback struct {
	State  CallbackState
	Task   NewTask // the template
	DoneAt Time    // time of the last enqueue attempt
	ID     ID      // the enqueued task or, if Code is not OK, the conflicting task
	Code   Code    // result of the last enqueue attempt
	Tries  uint32
	NextAt Time // when a refused callback is retried, or 0
	Never  bool // it waits for a condition that can no longer be met
}

// Batch returns a batch by its ID.
func (m *Machine) Batch(id ID) (Batch, bool) {
	b, ok := m.batches.byID[id]
	if !ok {
		return Batch{}, false
	}
	v := Batch{
		ID: id, Name: b.name, CreatedAt: b.created, ClosedAt: b.closed, EndedAt: b.ended, ExpiresAt: b.expiresAt(), Idle: b.idle, Counts: b.counts,
		Cancelled: b.cancelled, Expired: b.expired, Owner: b.owner.view(), ResultsDropped: m.resultsDropped(b),
		Schedule: b.schedule, Outcome: m.outcomeOfBatch(b),
	}
	if v.Outcome == BatchFailed {
		v.Failure = m.failureOfBatch(b)
	}
	for k := range b.callbacks {
		c := &b.callbacks[k]
		if c.state == CallbackNone {
			continue
		}
		v.Callbacks[k] = BatchCallback{State: c.state, Task: c.newTask(), DoneAt: c.at, ID: c.task, Code: c.code, Tries: c.tries, NextAt: c.next}
		v.Callbacks[k].Never = b.neverFires(CallbackKind(k))
	}
	return v, true
}

// Batches returns up to limit batches with IDs greater than after, in ascending order.
func (m *Machine) Batches(after ID, limit int) []Batch {
	order := m.batches.order
	i, found := slices.BinarySearch(order, after)
	if found {
		i++
	}
	var out []Batch
	for ; i < len(order) && len(out) < limit; i++ {
		if b, ok := m.Batch(order[i]); ok {
			out = append(out, b)
		}
	}
	return out
}
