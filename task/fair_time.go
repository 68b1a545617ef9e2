package task

import "github.com/rowlock/rowlock/task/internal/wire"

// With FairnessTime, a free slot goes to the fair key with the best standing: the lowest load, and
// then the lowest reading. Turns only break ties. ADR 10 gives the reasons.
//
// A key is active while it has a running task, or a pending task while the key is neither held nor
// throttled. Each active key has a reading on its queue's fairClock. It starts at the clock, and
// advances by the time of each lease, divided by the key's weight.
//
// An active key may be unable to run, as behind a retry, a held kind or a higher priority. It falls
// behind the clock meanwhile, and would later shut out the other keys until it had caught up. The
// clock's floor prevents that; see applyFloor.

const (
	// maxLead is how far a charge may leave a key's reading from the clock. It bounds how long a
	// key pays for a very long task, and how much credit it saves while it needs less than its
	// share.
	maxLead = 60 * second
	// minSlotTime is the least that a lease costs. It advances a key of the highest weight, 1,000,
	// by one microsecond, so that no key stays first while the state time does not advance.
	minSlotTime = second / 1000
)

// reading is a position on a fairClock, in microseconds of slot time per unit of weight. It may
// wrap around, so only the difference between two readings is meaningful.
type reading int64

// since returns how far r is ahead of o.
func (r reading) since(o reading) Duration { return Duration(r - o) }

// fairClock is the reading that each active key of a queue would have if the keys had shared the
// slot time exactly.
//
// Invariant: weight is the sum of the fair keys' activeWeight.
type fairClock struct {
	now    reading
	floor  reading  // the highest reading at which a lease was granted, up to the clock at that time
	rest   Duration // charged time that is too small to divide among the keys
	weight int64    // not stored
}

// advance divides charged slot time among the active keys.
func (c *fairClock) advance(charged Duration) {
	c.rest += charged
	c.now += reading(c.rest / c.weight)
	c.rest %= c.weight
}

// setWeight changes the weight with which a key is counted.
func (c *fairClock) setWeight(t *fairKey, weight uint16) {
	c.weight += int64(weight) - int64(t.activeWeight)
	t.activeWeight = weight
}

func (c *fairClock) appendTag(b []byte) []byte {
	if c.now != 0 || c.rest != 0 {
		b = append(b, tagFairClock)
		b = wire.AppendInt(b, int64(c.now))
		b = wire.AppendInt(b, c.rest)
	}
	if c.floor != 0 {
		b = append(b, tagFairFloor)
		b = wire.AppendInt(b, int64(c.floor))
	}
	return b
}

func (c *fairClock) read(r *reader) {
	c.now = reading(r.Int())
	c.rest = r.Int()
}

// SharesTime reports whether the fair keys share the workers' time. Under a rate, starts are what
// is scarce, so the keys take turns.
func (s *QueueSettings) SharesTime() bool {
	return s.Fairness == FairnessTime && s.Rate.IsZero()
}

// slots returns the number of the key's running tasks, also for the empty key.
func (t *fairKey) slots(q *queue) uint32 {
	if t.at.key == "" {
		return uint32(len(q.running) - q.runningWithKey)
	}
	return t.running
}

func (t *fairKey) isActive(q *queue) bool {
	if !q.settings.SharesTime() {
		return false
	}
	mayStart := t.pending > 0 && !t.held && !t.closed
	return mayStart || t.slots(q) > 0
}

// currentLoad returns the value that fairKey.load must have. It is rounded down, because otherwise
// an idle key would always beat one with a running task, whatever their weights.
func (t *fairKey) currentLoad(q *queue) uint32 {
	if t.activeWeight == 0 {
		return 0
	}
	return t.slots(q) / uint32(t.activeWeight)
}

// updateStanding must follow every change to a key's weight, its running tasks or whether it is
// active.
func (m *Machine) updateStanding(q *queue, t *fairKey) {
	changed := m.setStanding(q, t)
	if changed {
		m.updateShares(t)
	}
}

// setStanding is updateStanding for a caller that updates the key's shares itself. It reports
// whether they may need it.
func (m *Machine) setStanding(q *queue, t *fairKey) bool {
	was := t.activeWeight != 0
	is := t.isActive(q)
	switch {
	case !was && !is:
		return false
	case m.loading: // the state file says which keys are active
	case was && is:
		q.clock.setWeight(t, t.weight)
	case is:
		q.clock.setWeight(t, t.weight)
		t.reading = q.clock.now
		m.touchFairKey(t)
	default:
		q.clock.setWeight(t, 0)
		t.reading = 0
		t.floorSeen = 0
		m.touchFairKey(t)
	}
	t.load = t.currentLoad(q)
	return true
}

// applyFloor is called before a task of the key is leased. It takes away the credit of a key that
// was passed over while it ran nothing, and then raises the floor to the key's reading.
//
// Other keys keep their credit, even below the floor: a key with quick tasks needs it to win back
// its slot after each of them. Waiting keys are raised only here, so they add no cost to a lease.
func (m *Machine) applyFloor(q *queue, t *fairKey) {
	if t.activeWeight == 0 || m.level < levelNoIdleCredit {
		return
	}
	clock := &q.clock

	passedOver := t.slots(q) == 0 && t.floorSeen != clock.floor
	if passedOver && t.reading.since(clock.floor) < 0 {
		t.reading = clock.floor
		m.touchFairKey(t)
		m.updateShares(t)
	}

	rise := min(t.reading.since(clock.floor), clock.now.since(clock.floor))
	if rise > 0 {
		clock.floor += reading(rise)
		m.touchQueue(q)
	}
}

// noteFloor records the floor in the fair key of a task whose lease ends. A key that has yet to run
// needs no such record: it starts at the clock, so it is below the floor only if that has risen.
func (m *Machine) noteFloor(r *record) {
	q := m.queueOf(r)
	if !q.settings.SharesTime() {
		return
	}
	t := m.fairKeyOf(q, m.keysOf(r))
	t.floorSeen = q.clock.floor
	m.touchFairKey(t)
}

// chargeSlotTime charges the lease of a running task to its fair key. The caller must then vacate
// the slot, which updates the standing.
//
// The clock advances only by what the key is charged. If it also advanced by the time beyond
// maxLead, it would leave the waiting keys behind, and a new key would have to wait until all of
// them had caught up.
func (m *Machine) chargeSlotTime(r *record) {
	q := m.queueOf(r)
	if !q.settings.SharesTime() {
		return
	}
	t := m.fairKeyOf(q, m.keysOf(r))
	weight := Duration(t.weight)
	used := max(m.now-m.tasks.extra(r).started, minSlotTime)
	lead := max(t.reading.since(q.clock.now), -maxLead)
	charge := min(used/weight, maxLead-lead)

	t.reading = q.clock.now + reading(lead+charge)
	q.clock.advance(charge * weight)
	m.touchFairKey(t)
	m.touchQueue(q)
}

// standings checks the fair clocks, and which keys they count.
func (c *checker) standings() {
	for q := range c.m.allQueues() {
		total := int64(0)
		for t := range c.m.fairKeys.of(q) {
			part := "fair key " + t.at.key + " of queue " + q.name
			total += int64(t.activeWeight)
			c.expect(part, 0, "its load", int64(t.load), int64(t.currentLoad(q)))
			if !c.m.isRewinding() { // a key may be throttled until its bucket is corrected
				c.expect(part, 0, "its active weight", int64(t.activeWeight), int64(t.weight)*int64(b2i(t.isActive(q))))
			}
		}
		c.expect("queue "+q.name, 0, "the weight of its active keys", q.clock.weight, total)
	}
}
