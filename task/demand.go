package task

// Demand is the amount of work that a queue has for workers.
type Demand struct {
	Running uint64 // leased tasks
	// Runnable is the number of tasks that could start now, given enough workers. It excludes tasks that are held back by the queue's mode,
	// a limit or a singleton key, and tasks that require other labels.
	Runnable uint64
}

// Demand returns a queue's demand for workers with the given labels and pool.
func (m *Machine) Demand(queue string, labels []Label, pool string) (d Demand) {
	q, ok := m.queueNames[queue]
	if !ok {
		return d
	}
	d.Running = q.live[Running]
	if q.mode == QueuePaused || m.suspended() {
		return d
	}
	d.Runnable = m.runnable(q, labels, pool)
	if limit := uint64(q.settings.MaxRunning); limit > 0 {
		d.Runnable = min(d.Runnable, limit-min(limit, d.Running))
	}
	d.Runnable = q.settings.Rate.capPerSecond(d.Runnable)
	return d
}

// capPerSecond caps n at the number of tasks that the rate allows per second, but at least 1. It ignores the current state of the bucket.
func (r Rate) capPerSecond(n uint64) uint64 {
	if r.IsZero() {
		return n
	}
	return min(n, uint64(max(1, second/r.interval())))
}

// runnable counts the pending tasks that keys and labels allow to start. It examines at most maxLanesSeen lanes.
func (m *Machine) runnable(q *queue, labels []Label, pool string) (n uint64) {
	left := maxLanesSeen
	singletons := map[*singleton]bool{}
	perKey := map[uint32]uint64{} // by fair key number
	for _, class := range q.classes {
		if !matchesLabels(labels, pool, m.stages.all[m.tree.at(class).key].require) {
			continue
		}
		m.tree.each(class, func(share uint32) bool {
			m.tree.each(share, func(lane uint32) bool {
				left--
				l := m.tree.at(lane)
				switch g := m.singletons.of(l); {
				case l.place == 0:
				case g == nil:
					perKey[m.tree.at(share).key] += uint64(l.count)
				case !singletons[g]: // only one task per key can start
					singletons[g] = true
					perKey[m.tree.at(share).key]++
				}
				return left > 0
			})
			return left > 0
		})
	}
	for key, count := range perKey {
		if key != q.emptyKey { // limits by key do not apply to tasks without one
			if limit := uint64(q.settings.KeyMaxRunning); limit > 0 {
				count = min(count, limit-min(limit, uint64(m.fairKeys.get(key).running)))
			}
			count = q.settings.KeyRate.capPerSecond(count)
		}
		n += count
	}
	return n
}
