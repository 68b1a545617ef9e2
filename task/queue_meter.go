package task

// QueueMeter holds the metrics of a queue.
type QueueMeter struct {
	Number   uint32 // never reused
	Name     string
	Live     [stateCount]uint64 // by State
	Bytes    uint64             // as in Queue
	OldestAt Time               // as in Queue
	Recent   uint64             // tasks in its history, a measure of recent activity
	QueueTotals
}

// QueueTotals holds counters that never decrease, except through a restore.
type QueueTotals struct {
	Enqueued, Completed, Failures uint64 // since the queue was created

	// Waited is the time from ready to leased, and Ran is the duration of attempts, regardless of outcome. Both cover the entries that this
	// member has applied since it started, and are not part of the replicated state.
	Waited, Ran Timing
}

// timings holds a queue's histograms for QueueTotals.
type timings struct{ waited, ran Timing }

func (q *queue) timed() *timings {
	if q.timings == nil {
		q.timings = &timings{}
	}
	return q.timings
}

// MeterQueues appends the metrics of up to limit queues to to, starting at the queue number from. It also returns the number from which to
// continue, or 0 if no queues remain.
func (m *Machine) MeterQueues(to []QueueMeter, from uint32, limit int) ([]QueueMeter, uint32) {
	for n := max(from, 1); int(n) < len(m.queues); n++ {
		if limit == 0 {
			return to, n
		}
		q := m.queues[n]
		if q == m.tombstone {
			continue
		}
		limit--
		to = append(to, QueueMeter{
			Number: n, Name: q.name, Live: q.live, Bytes: q.bytes, OldestAt: m.oldest(q), Recent: q.history.next - q.history.first,
			QueueTotals: QueueTotals{Enqueued: q.enqueued, Completed: q.completed, Failures: q.failures},
		})
		if t := q.timings; t != nil {
			last := &to[len(to)-1]
			last.Waited, last.Ran = t.waited, t.ran
		}
	}
	return to, 0
}

// Add adds the increase from before to now. A counter that has decreased, as after a restore, is treated as having restarted at zero.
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
	waited, ran := now.Waited.Since(&before.Waited), now.Ran.Since(&before.Ran)
	t.Waited.Add(&waited)
	t.Ran.Add(&ran)
}
