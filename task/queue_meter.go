package task

// QueueMeter is what is measured of a queue.
type QueueMeter struct {
	Number   uint32 // never another queue's
	Name     string
	Live     [stateCount]uint64 // by State
	Bytes    uint64             // as in Queue
	OldestAt Time               // as in Queue
	Recent   uint64             // tasks that its history holds: how busy it has been lately
	QueueTotals
}

// QueueTotals only grow, but for a restore.
type QueueTotals struct {
	Enqueued, Completed, Failures uint64 // since the queue came into being

	// Waited is how long its tasks were ready until they were leased, and Ran how long their attempts took, however they ended. Both are of
	// what this member has executed since it started, and no part of the replicated state.
	Waited, Ran Timing
}

// timings are those of a queue; nil until one of its tasks is leased.
type timings struct{ waited, ran Timing }

func (q *queue) timed() *timings {
	if q.timings == nil {
		q.timings = &timings{}
	}
	return q.timings
}

// MeterQueues adds what is measured of up to limit queues, from a number on, and returns the number to go on from; 0: these were the last.
func (m *Machine) MeterQueues(to []QueueMeter, from uint32, limit int) ([]QueueMeter, uint32) {
	for n := max(from, 1); int(n) < len(m.queues); n++ {
		if limit == 0 {
			return to, n
		}
		q := m.queues[n]
		if q == m.gone {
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

// Add adds what was counted between two looks at a queue. Counts that are less than before began anew, as after a restore.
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
