package task

// Place is the position of a pending task in its queue.
type Place struct {
	// Ahead is the number of pending tasks with the same fair key that will be leased first,
	// because they have a higher priority, are older or have begun. It is capped at the requested
	// bound.
	Ahead int
	// Keys is the number of fair keys with pending tasks in the queue. Tasks without a key count as
	// one key.
	Keys int
}

// Position returns the place of a pending task, or false if the task is not pending.
func (m *Machine) Position(id ID, bound int) (Place, bool) {
	s := m.index.get(id)
	if s == 0 || m.tasks.at(s).state != Pending {
		return Place{}, false
	}
	r := m.tasks.at(s)
	q := m.queueOf(r)
	p := Place{Keys: q.activeKeys}
	t := m.fairKeys.get(m.tree.at(m.tree.at(r.owner).parent).key)
	age := m.agesInKey(q, t)
	for _, share := range t.shares {
		m.tree.each(share, func(lane uint32) bool {
			p.Ahead += m.aheadInLane(q, lane, r, age, bound-p.Ahead)
			return p.Ahead < bound
		})
	}
	return p, true
}

// agesInKey returns a function that gives the age with which a task of a fair key competes with
// other priorities. As in bestLane, a begun task is at least as old as the tasks that it has
// overtaken.
func (m *Machine) agesInKey(q *queue, t *fairKey) func(*record) Duration {
	var overtaken [priorities]Duration
	for _, share := range t.shares {
		if n := m.tree.at(share); len(n.children.heap) > 0 && !isBegun(n.order) {
			p := m.tree.at(n.parent).priority
			overtaken[p] = max(overtaken[p], m.ageOfFirst(q, share))
		}
	}
	return func(r *record) Duration {
		if isBegun(r.order) {
			return max(m.age(q, r), overtaken[m.tasks.shape(r).priority])
		}
		return m.age(q, r)
	}
}

// aheadInLane counts the tasks of a lane that will be leased before r, up to bound.
func (m *Machine) aheadInLane(q *queue, lane uint32, r *record, age func(*record) Duration, bound int) (n int) {
	priority := m.tasks.shape(r).priority
	first := m.tasks.shape(m.tasks.at(m.tree.at(lane).head)).priority
	if q.settings.PriorityAging == 0 && first != priority {
		if first < priority {
			return 0
		}
		return min(int(m.tree.at(lane).count), bound)
	}
	for s := m.tree.at(lane).head; s != 0 && n < bound; n++ {
		o := m.tasks.at(s)
		if p := m.tasks.shape(o).priority; p == priority {
			if leaseOrder(o.order) >= leaseOrder(r.order) {
				return n
			}
		} else if age(o) < age(r) || (age(o) == age(r) && p < priority) {
			return n
		}
		s = o.next
	}
	return n
}

// Hold lists the conditions that prevent a pending task from being leased, other than an ActiveHold
// or an OpenBreaker.
type Hold struct {
	Suspended bool // the cluster is suspended
	Paused    bool
	// Running is the number of running tasks in the queue if that has reached MaxRunning, and
	// otherwise 0.
	Running uint64
	// RateUntil is when the queue's rate allows the next start, or 0 if it does now.
	RateUntil Time
	// KeyRunning and KeyRateUntil are Running and RateUntil for the task's fair key.
	KeyRunning   uint32
	KeyRateUntil Time
	// KeyLimits are the limits that apply to the task's fair key: its own, or else the queue's.
	// They are set if one is reached.
	KeyLimits KeyLimits
	// Singleton is the task that holds the singleton key, or 0. The holder is running, or is an
	// ordered task between attempts.
	Singleton ID
	// Earlier is a pending task that must run first because the singleton key is ordered, or 0.
	Earlier ID
	// ReservedFor is the worker for which the sticky key reserves the task until ReservedUntil.
	ReservedFor   string
	ReservedUntil Time
}

// Hold returns the conditions that hold back a pending task. It returns the zero value for any
// other task.
func (m *Machine) Hold(id ID) (h Hold) {
	s := m.index.get(id)
	if s == 0 || m.tasks.at(s).state != Pending {
		return h
	}
	r := m.tasks.at(s)
	q := m.queueOf(r)
	h.Suspended = m.isClusterSuspended()
	h.Paused = q.mode == QueuePaused
	if limit := uint64(q.settings.MaxRunning); limit > 0 && q.live[Running] >= limit {
		h.Running = q.live[Running]
	}
	if !q.limit.allows(q.settings.Rate, m.now) {
		h.RateUntil = q.limit.opensAt(q.settings.Rate)
	}
	lane := m.tree.at(r.owner)
	t := m.fairKeys.get(m.tree.at(lane.parent).key)
	if t.closed {
		h.KeyLimits = KeyLimits{t.maxRunning(q), t.rate(q)}
	}
	if limit := h.KeyLimits.MaxRunning; limit > 0 && t.running >= limit {
		h.KeyRunning = t.running
	}
	if !t.limit.allows(h.KeyLimits.Rate, m.now) {
		h.KeyRateUntil = t.limit.opensAt(h.KeyLimits.Rate)
	}
	if g := m.singletons.of(lane); g != nil && g.holder != r.id {
		switch {
		case g.holder != 0:
			h.Singleton = g.holder
		case g.running > 0:
			h.Singleton = m.singletonHolder(g)
		case g.ordered > 0 && readyOrder(r.order) != g.next:
			h.Earlier = m.firstOf(g)
		}
	}
	if s, ok := m.sessions.get(m.reservedFor(r)); ok {
		h.ReservedFor = s.worker
		h.ReservedUntil = m.tasks.extra(r).at
	}
	return h
}

// firstOf returns the pending task of an ordered singleton key that runs next.
func (m *Machine) firstOf(g *singleton) ID {
	for _, l := range g.lanes {
		if r := m.tasks.at(m.tree.at(l).head); readyOrder(r.order) == g.next {
			return r.id
		}
	}
	return 0
}

// singletonHolder searches the running tasks of a singleton key's queue for the one with that key.
func (m *Machine) singletonHolder(g *singleton) ID {
	for _, slot := range m.queues[g.at.queue].running {
		if rec := m.tasks.at(slot); m.keysOf(rec).singleton == g.at.key {
			return rec.id
		}
	}
	return 0
}

// Demand is the amount of work that a queue has for workers.
type Demand struct {
	Running uint64 // leased tasks
	// Runnable is the number of tasks that could start now, given enough workers. It excludes tasks
	// that are held back by the queue's mode, a hold, a limit or a singleton key, and tasks that
	// require other labels. The tasks of an open breaker count as one.
	Runnable uint64
}

// Demand returns a queue's demand for workers with the given labels and pool.
func (m *Machine) Demand(queue string, labels []Label, pool string) (d Demand) {
	q, ok := m.queueNames[queue]
	if !ok {
		return d
	}
	d.Running = q.live[Running]
	if q.mode == QueuePaused || m.isClusterSuspended() {
		return d
	}
	d.Runnable = m.runnable(q, labels, pool)
	if limit := uint64(q.settings.MaxRunning); limit > 0 {
		d.Runnable = min(d.Runnable, limit-min(limit, d.Running))
	}
	d.Runnable = q.settings.Rate.capPerSecond(d.Runnable)
	return d
}

// capPerSecond caps n at the number of tasks that the rate allows per second, but at least 1. It
// ignores the current state of the bucket.
func (r Rate) capPerSecond(n uint64) uint64 {
	if r.IsZero() {
		return n
	}
	return min(n, uint64(max(1, second/r.interval())))
}

// runnable counts the pending tasks that holds, keys and labels allow to start. It examines at most
// maxLanesSeen lanes.
func (m *Machine) runnable(q *queue, labels []Label, pool string) (n uint64) {
	singletons := map[*singleton]bool{}
	perKey := map[uint32]uint64{} // by fair key number
	suits := func(class *node) bool { return matchesLabels(labels, pool, m.stages.all[class.key].require) }
	n = m.probedKinds(q, suits)
	unprobed := func(class *node) bool { return suits(class) && !q.isProbed(m, class) }
	m.eachUnheldLane(q, unprobed, func(l *node) {
		switch key, g := m.tree.at(l.parent).key, m.singletons.of(l); {
		case l.place == 0:
		case g == nil:
			perKey[key] += uint64(l.count)
		case !singletons[g]: // only one task per key can start
			singletons[g] = true
			perKey[key]++
		}
	})
	for key, count := range perKey {
		if t := m.fairKeys.get(key); key != q.emptyKey { // limits by key do not apply to tasks without one
			if limit := uint64(t.maxRunning(q)); limit > 0 {
				count = min(count, limit-min(limit, uint64(t.running)))
			}
			count = t.rate(q).capPerSecond(count)
			if q.openBreaker(BreakerKey, t.at.key) != nil {
				count = min(count, 1)
			}
		}
		n += count
	}
	return n
}

// eachUnheldLane calls fn for up to maxLanesSeen lanes that no hold covers, in the classes that
// suits accepts. It visits the open shares first, so that many held keys cannot hide the others.
func (m *Machine) eachUnheldLane(q *queue, suits func(class *node) bool, fn func(lane *node)) {
	left := maxLanesSeen * b2i(!q.held)
	visit := func(lane uint32) bool {
		fn(m.tree.at(lane))
		left--
		return left > 0
	}
	visitClosed := func(share uint32) bool {
		switch s := m.tree.at(share); {
		case s.place != 0:
		case m.fairKeys.get(s.key).held:
			left--
		default:
			m.tree.each(share, visit)
		}
		return left > 0
	}
	var partly []uint32 // classes with tasks that are neither eligible nor held
	for _, i := range q.classes {
		class := m.tree.at(i)
		if left == 0 || class.held || !suits(class) {
			continue
		}
		for k := 0; k < len(class.children.heap) && left > 0; k++ {
			m.tree.each(class.children.heap[k], visit)
		}
		if class.count < class.children.tasks {
			partly = append(partly, i)
		}
	}
	for k := 0; k < len(partly) && left > 0; k++ {
		m.tree.each(partly[k], visitClosed)
	}
}
