package task

// QueueMeter holds the metrics of a queue.
type QueueMeter struct {
	Number   uint32 // never reused
	Name     string
	Live     [stateCount]uint64 // by State
	Held     uint64             // as in Queue
	Bytes    uint64             // as in Queue
	OldestAt Time               // as in Queue
	Recent   uint64             // tasks in its history, a measure of recent activity
	QueueTotals

	HasUnreached bool // if false, View.UnreachedTasks finds nothing
	OpenBreakers int  // as in Queue
}

// QueueTotals holds counters that never decrease, except through a restore.
type QueueTotals struct {
	Enqueued, Completed, Failures uint64 // since the queue was created

	// Waited is the time from ready to leased, and Ran is the duration of attempts, regardless of
	// outcome. Both cover the entries that this member has applied since it started, and are not
	// part of the replicated state.
	Waited, Ran Timing
}

// MeterQueues appends the metrics of up to limit queues to the slice to, starting at the queue
// number from. It also returns the number from which to continue, or 0 if no queues remain.
func (v View) MeterQueues(to []QueueMeter, from uint32, limit int) ([]QueueMeter, uint32) {
	for n := max(from, 1); int(n) < len(v.m.queues); n++ {
		if limit == 0 {
			return to, n
		}
		q := v.m.queues[n]
		if q == v.m.tombstone {
			continue
		}
		limit--
		to = append(to, QueueMeter{
			Number: n, Name: q.name, Live: q.live, Bytes: q.bytes, OldestAt: v.oldestEnqueueTime(q), Recent: q.history.next - q.history.first,
			QueueTotals:  QueueTotals{Enqueued: q.enqueued, Completed: q.completed, Failures: q.failures},
			HasUnreached: len(q.unreached.since) > 0, Held: q.heldCount(), OpenBreakers: q.breakers.open.Len(),
		})
		if t := q.timings; t != nil {
			last := &to[len(to)-1]
			last.Waited = t.waited
			last.Ran = t.ran
		}
	}
	return to, 0
}

// Add adds to t the increase of each counter between two readings. A counter that has decreased, as
// after a restore, is treated as having restarted at zero.
func (t *QueueTotals) Add(now, before *QueueTotals) {
	grown := func(now, before uint64) uint64 {
		if now < before {
			return now
		}
		return now - before
	}
	t.Enqueued += grown(now.Enqueued, before.Enqueued)
	t.Completed += grown(now.Completed, before.Completed)
	t.Failures += grown(now.Failures, before.Failures)
	waited := now.Waited.Since(&before.Waited)
	ran := now.Ran.Since(&before.Ran)
	t.Waited.Add(&waited)
	t.Ran.Add(&ran)
}
