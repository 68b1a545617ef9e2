package task

import (
	"iter"
	"slices"
)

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
func (v View) Batch(id ID) (Batch, bool) {
	b, ok := v.m.batches.byID[id]
	if !ok {
		return Batch{}, false
	}

	copied := Batch{
		ID:             id,
		Name:           b.name,
		CreatedAt:      b.created,
		ClosedAt:       b.closed,
		EndedAt:        b.ended,
		ExpiresAt:      b.expiresAt(),
		Idle:           b.idle,
		Counts:         b.counts,
		Cancelled:      b.cancelled,
		Expired:        b.expired,
		Owner:          b.owner.view(),
		ResultsDropped: v.resultsDropped(b),
		Schedule:       b.schedule,
		Outcome:        b.outcome(v.m),
	}
	if copied.Outcome == BatchFailed {
		copied.Failure = v.failureOfBatch(b)
	}

	for kind := range b.callbacks {
		c := &b.callbacks[kind]
		if c.state == CallbackNone {
			continue
		}
		copied.Callbacks[kind] = BatchCallback{
			State:  c.state,
			Task:   c.newTask(),
			DoneAt: c.at,
			ID:     c.task,
			Code:   c.code,
			Tries:  c.tries,
			NextAt: c.next,
			Never:  b.neverFires(CallbackKind(kind)),
		}
	}
	return copied, true
}

// Batches returns up to limit batches with IDs greater than after, in ascending order.
func (v View) Batches(after ID, limit int) []Batch {
	order := v.m.batches.order
	i, found := slices.BinarySearch(order, after)
	if found {
		i++
	}
	var out []Batch
	for ; i < len(order) && len(out) < limit; i++ {
		if b, ok := v.Batch(order[i]); ok {
			out = append(out, b)
		}
	}
	return out
}

// view returns a copy for callers outside the machine, or the zero value if o is nil.
func (o *BatchOwner) view() BatchOwner {
	if o == nil {
		return BatchOwner{}
	}
	return BatchOwner{Name: o.Name, Queues: slices.Clone(o.Queues)}
}

// BatchFailure says why a batch has failed.
type BatchFailure struct {
	Batch    ID
	Schedule ID // the schedule that created the batch, or 0
	At       Time
	// Callback is the callback that is held up, is ruled out, is a dead letter or was refused.
	Callback CallbackKind
	// Dropped counts the cancelled and deleted members, if they rule out the callback.
	Dropped uint64
	// DeadLetters counts the members that hold up the callback. It is 0 if the callback itself
	// has failed.
	DeadLetters uint64
	// Task is the oldest of those members, or the callback's dead letter. It is 0 if the callback
	// was refused or is ruled out.
	Task ID
}

// neverFires reports whether a callback waits for a condition that can no longer be met.
func (b *batch) neverFires(kind CallbackKind) bool {
	if b.callbacks[kind].state != CallbackWaiting {
		return false
	}
	return (kind == CallbackSuccess && !b.isWhole()) || (kind == CallbackDeath && b.ended != 0)
}

// failureOfBatch describes a failed batch.
func (v View) failureOfBatch(b *batch) BatchFailure {
	failure := BatchFailure{Batch: b.id, Schedule: b.schedule, At: b.ended}
	if b.awaitsRetry() {
		failure.Callback = CallbackSuccess
		failure.DeadLetters = b.counts.DeadLetter
		for id := range b.deadLetters.From(0) {
			failure.Task = id
			break
		}
		return failure
	}

	failure.Callback = b.failedCallback(v.m)
	if failure.Callback == callbackKinds {
		failure.Callback = CallbackSuccess
		failure.Dropped = b.counts.Cancelled + b.counts.Deleted
		return failure
	}

	callback := &b.callbacks[failure.Callback]
	failedAt := callback.at
	if callback.live {
		failure.Task = callback.task
		failedAt = v.m.tasks.extra(v.m.tasks.At(v.m.index.Get(callback.task))).at
	}
	failure.At = max(failure.At, failedAt)
	return failure
}

// FailedBatches yields the failed batches, oldest first, each with the queue that reports it.
func (v View) FailedBatches() iter.Seq2[string, BatchFailure] {
	return func(yield func(string, BatchFailure) bool) {
		for _, id := range v.m.batches.failed {
			batch := v.m.batches.byID[id]
			failure := v.failureOfBatch(batch)
			if !yield(v.queueOfFailure(batch, &failure), failure) {
				return
			}
		}
	}
}

// queueOfFailure returns the queue in which a failure's task died, or which refused its callback. If
// that queue does not exist, it returns the queue that has the dead letter, or else one of the
// members' queues. The result is empty if there is none.
func (v View) queueOfFailure(b *batch, failure *BatchFailure) string {
	var names []string
	if slot := v.m.index.Get(failure.Task); slot != 0 {
		rec := v.m.tasks.At(slot)
		names = append(names, v.m.coldOf(rec).origin, v.m.queueOf(rec).name)
	} else {
		names = append(names, b.callbacks[failure.Callback].newTask().Queue)
		for _, hold := range b.holds {
			names = append(names, v.m.queues[hold.queue].name)
		}
	}

	i := slices.IndexFunc(names, func(name string) bool { return v.m.queueNames[name] != nil })
	if i < 0 {
		return ""
	}
	return v.m.queueNames[names[i]].name
}

// HistoryRange returns the sequences, from inclusive and before exclusive, between which a queue's
// history has all its tasks of a batch. That is the whole history if the batch is 0 or was dropped.
func (v View) HistoryRange(queue *Queue, batch ID) (from, before uint64) {
	from, before = queue.History.First, queue.History.Next
	b := v.m.batches.byID[batch]
	if b == nil || !v.holdsAllResults(b) {
		return from, before
	}
	index, found := b.findHold(queue.Number)
	if !found {
		return before, before
	}
	hold := b.holds[index]
	return max(from, hold.sequence), max(from, hold.before)
}

// holdsAllResults reports whether a batch is certain to have a hold for each finished member. One
// from before levelBatchResults is not. The state records only when it reached a later level.
func (v View) holdsAllResults(batch *batch) bool {
	isRecent := batch.created >= v.m.cutsAfter
	return isRecent && (len(batch.holds) > 0 || batch.counts.Completed+batch.counts.Cancelled == 0)
}

// resultsDropped reports whether a member of a batch has left the history through retention or the
// deletion of its queue.
func (v View) resultsDropped(batch *batch) bool {
	return slices.ContainsFunc(batch.holds, func(hold *resultHold) bool {
		return hold.sequence < v.m.queues[hold.queue].history.first
	})
}

func (t *batchTable) usage(m *Machine) []Usage {
	oldest := t.finished.oldest().since
	return []Usage{
		evictingLimit("finished_batches", len(t.finished.heap), m.bounds.finished, oldest),
		evictingLimit("finished_batch_bytes", t.finished.bytes, m.bounds.finishedBytes, oldest),
	}
}
