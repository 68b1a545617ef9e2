package task

import (
	"iter"
	"math/bits"
	"strings"

	"github.com/rowlock/rowlock/task/internal/container"
	"github.com/rowlock/rowlock/task/internal/statehash"
)

// fairKey is the state of one fair key in a queue. The tasks without a key share one fairKey, to
// which the per-key limits do not apply.
//
// Keys take turns by weighted round robin. A key moves to the end of the round when it gets its
// first pending task, and again after as many leases as its weight. The turn of a queue's only key
// with pending tasks does not change.
//
// Invariants:
//   - pending and running are the numbers of the key's tasks in those states. running is not
//     maintained for the empty key.
//   - turn and used are 0 if the key has no pending tasks.
//   - closed is true if and only if a limit throttles the key at the current state time, or its
//     breaker has paused it.
//   - activeWeight is the key's weight while it is active in a queue that shares time; see
//     fair_time.go. Otherwise activeWeight, load, reading and floorSeen are 0.
type fairKey struct {
	number       uint32
	load         uint32 // running tasks per unit of weight
	reading      reading
	floorSeen    reading // its queue's floor when its last lease ended
	at           queueKey
	weight       uint16
	activeWeight uint16
	closed       bool
	held         bool
	roundPlace
	limiter // enforces its rate
	pending uint32
	running uint32
	shares  []uint32
	own     *KeyLimits // nil if it has none
	stored  uniqueKey  // its key in the state file
	statehash.Part
	prev, next uint32 // links in its list of queue.keysBySize, or 0
}

// roundPlace is the place of a fair key in its queue's round.
type roundPlace struct {
	turn int64
	used uint16 // tasks leased in that turn
}

func (p roundPlace) precedes(other roundPlace) bool {
	if p.turn != other.turn {
		return p.turn < other.turn
	}
	return p.used < other.used
}

// fairKeyTable holds the fair keys of all queues.
type fairKeyTable struct {
	container.Numbered[*fairKey]
	byKey    map[queueKey]uint32
	byStored map[uniqueKey]uint32
	hashes   hashSum
	// controlled counts the keys that have a hold or their own limits, whose footprints include the
	// key's.
	controlled int
}

// keySizes is the number of size classes of fair keys.
const keySizes = 33

// size returns the key's size class, which grows by one whenever its pending tasks double. Listing
// the keys by class finds the busiest ones without examining the rest, and a key rarely changes its
// class.
func (t *fairKey) size() int { return bits.Len32(t.pending) }

func newFairKeyTable() fairKeyTable {
	return fairKeyTable{Numbered: container.NewNumbered[*fairKey](), byKey: map[queueKey]uint32{}, byStored: map[uniqueKey]uint32{}}
}

// each yields all fair keys.
func (ts *fairKeyTable) each(yield func(*fairKey) bool) {
	for i := range ts.Top() {
		if t := ts.Get(uint32(i)); t != nil && !yield(t) {
			return
		}
	}
}

// of yields the fair keys of a queue. The caller may drop the current key during the iteration.
func (ts *fairKeyTable) of(q *queue) iter.Seq[*fairKey] {
	return func(yield func(*fairKey) bool) {
		for _, n := range &q.keysBySize {
			for n != 0 {
				t := ts.Get(n)
				n = t.next
				if !yield(t) {
					return
				}
			}
		}
	}
}

// link inserts a key at the front of the list for its size.
func (ts *fairKeyTable) link(q *queue, t *fairKey) {
	head := &q.keysBySize[t.size()]
	t.prev = 0
	t.next = *head
	if t.next != 0 {
		ts.Get(t.next).prev = t.number
	}
	*head = t.number
}

// unlink removes a key from the list for its size.
func (ts *fairKeyTable) unlink(q *queue, t *fairKey) {
	if t.next != 0 {
		ts.Get(t.next).prev = t.prev
	}
	if t.prev != 0 {
		ts.Get(t.prev).next = t.next
	} else {
		q.keysBySize[t.size()] = t.next
	}
}

// setPending changes the number of a key's pending tasks.
func (ts *fairKeyTable) setPending(q *queue, t *fairKey, n uint32) {
	if bits.Len32(n) == t.size() {
		t.pending = n
		return
	}
	ts.unlink(q, t)
	t.pending = n
	ts.link(q, t)
}

// fairKeyFor returns a queue's fair key, creating it with a copy of key if necessary.
func (m *Machine) fairKeyFor(q *queue, key string) *fairKey {
	if key == "" && q.emptyKey != 0 {
		return m.fairKeys.Get(q.emptyKey)
	}
	ts := &m.fairKeys
	if n, ok := ts.byKey[queueKey{q.number, key}]; ok {
		return ts.Get(n)
	}
	t := &fairKey{at: queueKey{q.number, strings.Clone(key)}, weight: q.settings.weightOf(key), stored: makeUniqueKey(q.number, key)}
	t.number = ts.Add(t)
	ts.byKey[t.at] = t.number
	ts.byStored[t.stored] = t.number
	ts.link(q, t)
	if key == "" {
		q.emptyKey = t.number
	}
	return t
}

// fairKeyOf is fairKeyFor with the result cached in f.
func (m *Machine) fairKeyOf(q *queue, f *internedKeys) *fairKey {
	if t := m.fairKeys.Get(f.keyHint); t != nil && t.at.queue == q.number && t.at.key == f.fairKey {
		return t
	}
	t := m.fairKeyFor(q, f.fairKey)
	f.keyHint = t.number
	return t
}

// dropFairKeyIfUnused removes a named key that has no pending or running tasks, no hold, no open
// breaker and no stored state.
func (m *Machine) dropFairKeyIfUnused(t *fairKey) {
	unused := t.at.key != "" && t.pending == 0 && t.running == 0 && !t.held && !t.isStored()
	if unused && m.queues[t.at.queue].openBreaker(BreakerKey, t.at.key) == nil {
		m.dropFairKey(t)
	}
}

func (m *Machine) dropFairKey(t *fairKey) {
	ts := &m.fairKeys
	ts.hashes.Drop(t)
	delete(ts.byKey, t.at)
	delete(ts.byStored, t.stored)
	ts.unlink(m.queues[t.at.queue], t)
	ts.Drop(t.number)
}

// isStored reports whether the key has state that cannot be derived from its tasks, and therefore
// needs a record.
func (t *fairKey) isStored() bool {
	return t.turn != 0 || t.used != 0 || t.limit != 0 || t.own != nil || t.activeWeight != 0
}

func (m *Machine) touchFairKey(t *fairKey) {
	m.dirty.markKey(KindTenant, t.stored)
	m.fairKeys.hashes.Changed(t)
}

func (t *fairKey) HashNow(*Machine) uint64 {
	if !t.isStored() {
		return 0
	}
	return statehash.Of(uint64(t.at.queue), t.append(nil))
}

// addPending counts a new pending task of a key. It is called before the task is linked.
func (m *Machine) addPending(q *queue, t *fairKey) {
	m.fairKeys.setPending(q, t, t.pending+1)
	if t.pending > 1 {
		return
	}
	q.activeKeys++
	if m.loading {
		return
	}
	m.updateStanding(q, t)
	if q.activeKeys == 1 {
		q.lastTurn = 0
		return
	}
	q.lastTurn++
	t.turn = q.lastTurn
	m.touchFairKey(t)
}

// removePending uncounts a pending task of a key. It is called after the task is unlinked.
func (m *Machine) removePending(q *queue, t *fairKey) {
	m.fairKeys.setPending(q, t, t.pending-1)
	if t.pending > 0 {
		return
	}
	q.activeKeys--
	m.updateStanding(q, t)
	if t.turn != 0 || t.used != 0 {
		t.turn = 0
		t.used = 0
		m.touchFairKey(t)
	}
	m.dropFairKeyIfUnused(t)
}

// chargeLease counts a lease against the key's turn and against the rate limits. It is called
// before the task is unlinked.
func (m *Machine) chargeLease(q *queue, t *fairKey, rec *record) {
	m.applyFloor(q, t)
	if q.activeKeys > 1 {
		m.touchFairKey(t)
		t.used++
		if t.used >= t.weight {
			t.used = 0
			q.lastTurn++
			t.turn = q.lastTurn
			m.updateShares(t)
		}
	}
	if rate := t.rate(q); t.at.key != "" && !rate.IsZero() {
		t.limit.take(rate, m.costOf(rec), m.now)
		m.touchFairKey(t)
	}
	if !q.settings.Rate.IsZero() {
		q.limit.take(q.settings.Rate, m.costOf(rec), m.now)
		m.limitQueue(q)
	}
}

// occupy and vacate update the singleton and fair key of a task that starts or stops running.
func (m *Machine) occupy(r *record) { m.changeRunning(r, +1) }
func (m *Machine) vacate(r *record) { m.changeRunning(r, -1) }

func (m *Machine) changeRunning(r *record, change int) {
	f := m.keysOf(r)
	q := m.queueOf(r)
	if g := m.singletonFor(q, f.singleton); g != nil {
		if r.flags&flagHoldsSingleton != 0 {
			g.holder = r.id
		}
		m.occupySingleton(g, change)
	}
	if f.fairKey == "" {
		if q.settings.SharesTime() {
			m.updateStanding(q, m.fairKeyOf(q, f))
		}
		return
	}
	t := m.fairKeyOf(q, f)
	t.running = uint32(int(t.running) + change)
	q.runningWithKey += change
	m.limitFairKey(t)
	m.dropFairKeyIfUnused(t)
}

// limitFairKey throttles or unthrottles a fair key according to its limits, and updates its standing.
func (m *Machine) limitFairKey(t *fairKey) {
	q := m.queues[t.at.queue]
	closed := false
	if t.at.key != "" {
		limit := t.maxRunning(q)
		rate := t.rate(q)
		closed = (limit > 0 && t.running >= limit) || !t.limit.allows(rate, m.now) || q.isPaused(BreakerKey, t.at.key)
		if t.arm(m, wake{queue: t.at.queue, key: t.at.key, fairKey: t.number}, rate) {
			m.touchFairKey(t)
		}
	}
	wasClosed := t.closed
	t.closed = closed
	standingChanged := m.setStanding(q, t)
	if standingChanged || closed != wasClosed {
		m.updateShares(t)
	}
	if wasClosed && !closed && t.pending > 0 {
		m.announce(q)
	}
}

func (m *Machine) updateShares(t *fairKey) {
	for _, s := range t.shares {
		m.updateNode(s, m.tree.contribution(s))
	}
}
