package task

func (*Tick) opcode() opcode    { return opTick }
func (*Tick) level() uint32     { return BaseLevel }
func (*Tick) creates() creation { return creation{} }
func (*Tick) needs(*needWalk)   {}

// apply performs the work that is due, in this order: dependents of ended parents, abandoned
// children, task timers, purges, queued schedule ticks, workflow and batch cancellations, callbacks
// and expiries. It makes at most maxTransitions transitions. If work remains, another Tick is due
// immediately.
func (*Tick) apply(m *Machine) Result {
	if m.suspended() {
		return Result{}
	}
	m.stepCascades()
	m.stepAbandoned()
	m.stepTimers()
	for len(m.purges) > 0 && m.budget > 0 && m.stepPurge() {
	}
	m.stepSchedules()
	for len(m.workflows.cancelling) > 0 && m.budget > 0 && m.stepWorkflowCancel() {
	}
	for len(m.batches.cancelling) > 0 && m.budget > 0 && m.stepBatchCancel() {
	}
	m.stepCallbacks(m.bounds.transitions) // before the alarms, which may drop batches
	m.stepRoomWaiters(m.bounds.transitions)
	m.stepAlarms()
	m.expiry.step(m)
	m.requests.expire(m.now, m.bounds.requests)
	m.expireAudit()
	return Result{}
}

func (m *Machine) stepTimers() {
	for m.budget > 0 {
		t, ok := m.timers.next()
		if !ok || t.at > m.now {
			return
		}
		m.budget--
		m.fire(t.slot, m.tasks.at(t.slot))
	}
}

// fire handles a task's due timer.
func (m *Machine) fire(s slot, r *record) {
	x := m.tasks.extra(r)
	switch {
	case m.sweep(s, r):
	case waits(r.state) && m.hasGivenUp(r):
		m.expireTask(s, r)
	case x.reason.Suspended():
		m.expireEntries(s, r)
		m.resumeIfReady(s, r)
	case r.state == Running:
		m.timedOut(s, r)
	case x.expires != 0 && x.token != 0 && m.level >= levelTTLEndsAtLease: // the task was leased before the cluster reached that level
		m.touch(s, r)
		m.tasks.extend(r).expires = 0
		m.timers.set(s, m.deadline(r))
	case x.expires != 0 && x.expires <= m.now:
		m.expireTask(s, r)
	case r.state == Pending:
		m.unreserve(s, r)
	default:
		m.toPending(s, r)
	}
}

// expireTask ends a task whose TTL or GiveUpAfter period has passed, and returns its new state.
func (m *Machine) expireTask(s slot, r *record) State {
	if m.continuesOutage(r) {
		m.toFinished(s, r, Cancelled, ReasonExpired, nil)
		return Cancelled
	}
	m.toDeadLetter(s, r, ReasonExpired)
	return DeadLetter
}

// NextTimer returns the state time at which the next Tick is due, which may be in the past. It
// returns false if no Tick is needed, as while the cluster is suspended.
func (m *Machine) NextTimer() (Time, bool) {
	if m.suspended() || m.RewindingTime() {
		return 0, false
	}
	next, found := Time(0), len(m.alarms) > 0
	if found {
		next = m.alarms[0].at
	}
	for i := range recordKinds {
		k := &recordKinds[i]
		if k.busy != nil && k.busy(m) {
			return m.now, true
		}
		if k.next == nil {
			continue
		}
		if at, ok := k.next(m); ok && (!found || at < next) {
			next, found = at, true
		}
	}
	return next, found
}

// timerArity is the number of children per node of the timer heap. Four keep siblings in one cache
// line.
const timerArity = 4

type timer struct {
	at    Time
	slot  slot
	extra slot // slot of the task's extra, which records the timer's position
}

// timers is a heap with the next deadline of each task that has one, such as its run time, timeout
// or expiry. It is ordered by (at, ID), which is the same on every member. It does not use the
// generic indexed heap because it is the hottest heap: its entries store their time inline, and it
// makes no calls through a heapOrder.
type timers struct {
	heap  series[timer]
	tasks *slab
}

func (t *timers) less(a, b timer) bool {
	if a.at != b.at {
		return a.at < b.at
	}
	return t.tasks.at(a.slot).id < t.tasks.at(b.slot).id
}

func (t *timers) place(i int, v timer) {
	*t.heap.at(i) = v
	t.tasks.extras.at(v.extra).timer = uint32(i + 1)
}

func (t *timers) up(i int) {
	v := *t.heap.at(i)
	for i > 0 {
		parent := (i - 1) / timerArity
		if !t.less(v, *t.heap.at(parent)) {
			break
		}
		t.place(i, *t.heap.at(parent))
		i = parent
	}
	t.place(i, v)
}

func (t *timers) down(i int) {
	v := *t.heap.at(i)
	for {
		first := i*timerArity + 1
		if first >= t.heap.len() {
			break
		}
		least := first
		for c := first + 1; c < min(first+timerArity, t.heap.len()); c++ {
			if t.less(*t.heap.at(c), *t.heap.at(least)) {
				least = c
			}
		}
		if !t.less(*t.heap.at(least), v) {
			break
		}
		t.place(i, *t.heap.at(least))
		i = least
	}
	t.place(i, v)
}

// set sets a task's timer, or clears it if at is 0.
func (t *timers) set(s slot, at Time) {
	r := t.tasks.at(s)
	if at == 0 {
		t.clear(r)
		return
	}
	x := t.tasks.extend(r)
	if x.timer == 0 {
		t.heap.push(timer{at: at, slot: s, extra: r.extra})
		t.up(t.heap.len() - 1)
		return
	}
	i := int(x.timer - 1)
	v := t.heap.at(i)
	if v.at == at {
		return
	}
	earlier := at < v.at
	v.at = at
	if earlier {
		t.up(i)
	} else {
		t.down(i)
	}
}

func (t *timers) clear(r *record) {
	x := t.tasks.extra(r)
	if x.timer == 0 {
		return
	}
	i := int(x.timer - 1)
	x.timer = 0
	moved := t.heap.pop()
	if i == t.heap.len() {
		return
	}
	t.place(i, moved)
	t.up(i)
	t.down(int(t.tasks.extras.at(moved.extra).timer - 1))
}

// next returns the earliest timer.
func (t *timers) next() (timer, bool) {
	if t.heap.len() == 0 {
		return timer{}, false
	}
	return *t.heap.at(0), true
}
