package task

// This file has the read API of the ready tree (ready_tree.go), which groups a queue's pending tasks
// into classes by kind and priority, shares by fair key and lanes by singleton key. It answers three
// questions, without changing the tree:
//
//   - Position: how many tasks will be leased before this one?
//   - Hold: what keeps this task from being leased?
//   - Demand: how many tasks of this queue could start, given enough workers?
//
// A node of the tree is open if a task below it may be leased, and is otherwise closed. Only an
// open node has a place, its position in its parent's heap. A breaker uses the word in the opposite
// sense: an open circuit breaker makes tasks wait, and starts only a probe task.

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
func (v View) Position(id ID, bound int) (Place, bool) {
	slot := v.m.index.Get(id)
	if slot == 0 || v.m.tasks.At(slot).state != Pending {
		return Place{}, false
	}
	rec := v.m.tasks.At(slot)
	queue := v.m.queueOf(rec)
	key := v.fairKeyOfPending(rec)
	ageOf := v.agesInKey(queue, key)

	place := Place{Keys: queue.activeKeys}
	for _, share := range key.shares {
		v.m.tree.each(share, func(lane uint32) bool {
			place.Ahead += v.aheadInLane(queue, lane, rec, ageOf, bound-place.Ahead)
			return place.Ahead < bound
		})
	}
	return place, true
}

// fairKeyOfPending returns the fair key of a pending task.
func (v View) fairKeyOfPending(rec *record) *fairKey {
	lane := v.m.tree.At(rec.owner)
	share := v.m.tree.At(lane.parent)
	return v.m.fairKeys.Get(share.key)
}

// agesInKey returns a function that gives the age with which a task of a fair key competes with
// other priorities. A begun task is work in progress, which goes before the other tasks of its
// priority (begun_first.go). As in bestLane, it counts as at least as old as the tasks that it has
// overtaken.
func (v View) agesInKey(queue *queue, key *fairKey) func(*record) Duration {
	// overtaken has, by priority, the age of the oldest task that leads a share and has not begun.
	var overtaken [priorities]Duration
	for _, share := range key.shares {
		node := v.m.tree.At(share)
		if len(node.children.heap) == 0 || isBegun(node.order) {
			continue
		}
		priority := v.m.tree.At(node.parent).priority
		overtaken[priority] = max(overtaken[priority], v.m.ageOfFirst(queue, share))
	}

	return func(rec *record) Duration {
		age := v.m.age(queue, rec)
		if isBegun(rec.order) {
			return max(age, overtaken[v.m.tasks.shape(rec).priority])
		}
		return age
	}
}

// aheadInLane counts the tasks of a lane that will be leased before rec, up to bound.
func (v View) aheadInLane(
	queue *queue, lane uint32, rec *record, ageOf func(*record) Duration, bound int,
) (ahead int) {
	node := v.m.tree.At(lane)
	priority := v.m.tasks.shape(rec).priority
	lanePriority := v.m.tasks.shape(v.m.tasks.At(node.head)).priority

	// Without aging, the tasks of another priority are either all ahead or all behind.
	if queue.settings.PriorityAging == 0 && lanePriority != priority {
		if lanePriority < priority {
			return 0
		}
		return min(int(node.count), bound)
	}

	for slot := node.head; slot != 0 && ahead < bound; ahead++ {
		other := v.m.tasks.At(slot)
		if !v.isLeasedBefore(other, rec, ageOf) {
			break
		}
		slot = other.next
	}
	return ahead
}

// isLeasedBefore reports whether task a precedes task b of the same fair key. Tasks of one priority
// are compared by their order. Others are compared by age, and the higher priority wins a tie.
func (v View) isLeasedBefore(a, b *record, ageOf func(*record) Duration) bool {
	priorityA := v.m.tasks.shape(a).priority
	priorityB := v.m.tasks.shape(b).priority
	if priorityA == priorityB {
		return leaseOrder(a.order) < leaseOrder(b.order)
	}

	ageA := ageOf(a)
	ageB := ageOf(b)
	if ageA != ageB {
		return ageA > ageB
	}
	return priorityA > priorityB
}

// Hold lists the conditions that prevent a pending task from being leased, other than an ActiveHold,
// an OpenBreaker or the cluster's suspension.
type Hold struct {
	Paused bool // the queue is paused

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
func (v View) Hold(id ID) (h Hold) {
	slot := v.m.index.Get(id)
	if slot == 0 || v.m.tasks.At(slot).state != Pending {
		return Hold{}
	}
	rec := v.m.tasks.At(slot)
	queue := v.m.queueOf(rec)
	h.Paused = queue.mode == QueuePaused

	if limit := uint64(queue.settings.MaxRunning); limit > 0 && queue.live[Running] >= limit {
		h.Running = queue.live[Running]
	}
	if !queue.limit.allows(queue.settings.Rate, v.m.now) {
		h.RateUntil = queue.limit.opensAt(queue.settings.Rate)
	}

	key := v.fairKeyOfPending(rec)
	if key.closed {
		h.KeyLimits = KeyLimits{MaxRunning: key.maxRunning(queue), Rate: key.rate(queue)}
	}
	if limit := h.KeyLimits.MaxRunning; limit > 0 && key.running >= limit {
		h.KeyRunning = key.running
	}
	if !key.limit.allows(h.KeyLimits.Rate, v.m.now) {
		h.KeyRateUntil = key.limit.opensAt(h.KeyLimits.Rate)
	}

	h.Singleton, h.Earlier = v.singletonObstacle(rec)
	if session, ok := v.m.sessions.get(v.m.reservedFor(rec)); ok {
		h.ReservedFor = session.worker
		h.ReservedUntil = v.m.tasks.extra(rec).at
	}
	return h
}

// singletonObstacle returns the task that a pending task waits for because of its singleton key:
// the holder of the key, or else an earlier task that must run first. Both are 0 if there is none.
func (v View) singletonObstacle(rec *record) (holder, earlier ID) {
	key := v.m.singletons.of(v.m.tree.At(rec.owner))
	switch {
	case key == nil || key.holder == rec.id:
		return 0, 0
	case key.holder != 0:
		return key.holder, 0
	case key.running > 0:
		return v.singletonHolder(key), 0
	case key.ordered > 0 && readyOrder(rec.order) != key.next:
		return 0, v.firstOf(key)
	}
	return 0, 0
}

// firstOf returns the pending task of an ordered singleton key that runs next.
func (v View) firstOf(key *singleton) ID {
	for _, lane := range key.lanes {
		head := v.m.tasks.At(v.m.tree.At(lane).head)
		if readyOrder(head.order) == key.next {
			return head.id
		}
	}
	return 0
}

// singletonHolder searches the running tasks of a singleton key's queue for the one with that key.
func (v View) singletonHolder(key *singleton) ID {
	for _, slot := range v.m.queues[key.at.queue].running {
		if rec := v.m.tasks.At(slot); v.m.keysOf(rec).singleton == key.at.key {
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
func (v View) Demand(queue string, labels []Label, pool string) (d Demand) {
	q, ok := v.m.queueNames[queue]
	if !ok {
		return Demand{}
	}
	running := q.live[Running]
	if q.mode == QueuePaused || v.m.isClusterSuspended() {
		return Demand{Running: running}
	}

	runnable := v.runnable(q, labels, pool)
	if limit := uint64(q.settings.MaxRunning); limit > 0 {
		free := limit - min(limit, running)
		runnable = min(runnable, free)
	}
	return Demand{Running: running, Runnable: q.settings.Rate.capPerSecond(runnable)}
}

// capPerSecond caps n at the number of tasks that the rate allows per second, but at least 1. It
// ignores the current state of the bucket.
func (r Rate) capPerSecond(n uint64) uint64 {
	if r.IsZero() {
		return n
	}
	perSecond := max(1, second/r.interval())
	return min(n, uint64(perSecond))
}

// runnable counts the pending tasks that holds, keys and labels allow to start. It examines at most
// maxLanesSeen lanes.
func (v View) runnable(queue *queue, labels []Label, pool string) (total uint64) {
	suits := func(class *node) bool {
		return matchesLabels(labels, pool, v.m.stages.all[class.key].require)
	}

	// A kind with an open breaker counts as one task, so its lanes are not examined.
	total = v.probedKinds(queue, suits)
	unprobed := func(class *node) bool { return suits(class) && !queue.isProbed(v.m, class) }

	byFairKey := map[uint32]uint64{} // by number
	seen := map[*singleton]bool{}
	v.eachUnheldLane(queue, unprobed, func(lane *node) {
		if lane.place == 0 { // not open
			return
		}
		number := v.m.tree.At(lane.parent).key
		switch singleton := v.m.singletons.of(lane); {
		case singleton == nil:
			byFairKey[number] += uint64(lane.count)
		case !seen[singleton]: // only one task per singleton key can start
			seen[singleton] = true
			byFairKey[number]++
		}
	})

	for number, tasks := range byFairKey {
		if number != queue.emptyKey { // limits by key do not apply to tasks without one
			tasks = v.m.fairKeys.Get(number).capRunnable(queue, tasks)
		}
		total += tasks
	}
	return total
}

// capRunnable returns how many of the given number of tasks the key's limits and breaker allow to
// start.
func (t *fairKey) capRunnable(queue *queue, tasks uint64) uint64 {
	if limit := uint64(t.maxRunning(queue)); limit > 0 {
		free := limit - min(limit, uint64(t.running))
		tasks = min(tasks, free)
	}
	tasks = t.rate(queue).capPerSecond(tasks)
	if queue.openBreaker(BreakerKey, t.at.key) != nil {
		tasks = min(tasks, 1)
	}
	return tasks
}

// eachUnheldLane calls fn for up to maxLanesSeen lanes that no hold covers, in the classes that
// suits accepts. It visits the open shares first, so that many held keys cannot hide the others.
func (v View) eachUnheldLane(queue *queue, suits func(class *node) bool, fn func(lane *node)) {
	if queue.held {
		return
	}
	budget := maxLanesSeen
	visitLane := func(lane uint32) bool {
		fn(v.m.tree.At(lane))
		budget--
		return budget > 0
	}

	var withClosed []uint32 // classes with tasks that are neither eligible nor held
	for _, number := range queue.classes {
		class := v.m.tree.At(number)
		if budget == 0 || class.held || !suits(class) {
			continue
		}
		openShares := class.children.heap
		for i := 0; i < len(openShares) && budget > 0; i++ {
			v.m.tree.each(openShares[i], visitLane)
		}
		if class.count < class.children.tasks {
			withClosed = append(withClosed, number)
		}
	}

	visitClosedShare := func(number uint32) bool {
		switch share := v.m.tree.At(number); {
		case share.place != 0: // open, and therefore visited above
		case v.m.fairKeys.Get(share.key).held:
			budget--
		default:
			v.m.tree.each(number, visitLane)
		}
		return budget > 0
	}
	for i := 0; i < len(withClosed) && budget > 0; i++ {
		v.m.tree.each(withClosed[i], visitClosedShare)
	}
}
