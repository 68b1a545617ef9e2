package task

import (
	"cmp"
	"math"
	"slices"
	"strings"
)

// HoldOn returns the hold that covers a pending, scheduled or blocked task. If several do, it
// returns the one that ends last.
func (m *Machine) HoldOn(id ID) (last ActiveHold, held bool) {
	s := m.index.get(id)
	if s == 0 || !waits(m.tasks.at(s).state) {
		return last, false
	}
	r := m.tasks.at(s)
	for _, target := range [...]HoldTarget{{HoldKey, m.keysOf(r).fairKey}, {HoldKind, m.kindOf(r)}, {Scope: HoldQueue}} {
		if h := m.queueOf(r).holds.get(target); h != nil && (!held || h.end() > last.end()) {
			last = h.ActiveHold
			held = true
		}
	}
	return last, held
}

// HoldOf returns the hold on a target.
func (m *Machine) HoldOf(queue string, target HoldTarget) (ActiveHold, bool) {
	if q := m.queueNames[queue]; q != nil {
		if h := q.holds.get(target); h != nil {
			return h.ActiveHold, true
		}
	}
	return ActiveHold{}, false
}

// QueueHolds returns the hold on a whole queue, and then those on its kinds by name.
func (m *Machine) QueueHolds(queue string) (list []ActiveHold) {
	if h, ok := m.HoldOf(queue, HoldTarget{Scope: HoldQueue}); ok {
		list = append(list, h)
	}
	if q := m.queueNames[queue]; q != nil {
		for h := range q.holds.from(HoldTarget{Scope: HoldKind}) {
			if h.Target.Scope == HoldKind {
				list = append(list, h.ActiveHold)
			}
		}
	}
	return list
}

// heldCount returns the number of pending tasks that holds cover.
func (q *queue) heldCount() uint64 {
	if q.held {
		return q.live[Pending]
	}
	return uint64(q.heldTasks)
}

// FairKey is a copy of the counts and controls of a fair key.
type FairKey struct {
	Key              string
	Pending, Running uint64
	Limits           KeyLimits    // its own
	Hold             *ActiveHold  // may be nil
	Breaker          *OpenBreaker // may be nil
}

// FairKey returns a key of a queue. Neither has to exist.
func (m *Machine) FairKey(queue, key string) FairKey {
	if q := m.queueNames[queue]; q != nil {
		return m.keyView(q, key)
	}
	return FairKey{Key: key}
}

func (m *Machine) keyView(q *queue, key string) FairKey {
	t := m.fairKeys.get(m.fairKeys.byKey[queueKey{q.number, key}])
	v := FairKey{Key: key, Limits: t.ownLimits()}
	if t != nil {
		v.Pending = uint64(t.pending)
		v.Running = uint64(t.running)
	}
	if key == "" {
		v.Running = q.runningWithoutKey()
	}
	if h := q.holds.get(HoldTarget{HoldKey, key}); h != nil {
		v.Hold = new(h.ActiveHold)
	}
	if breaker := q.openBreaker(BreakerKey, key); breaker != nil {
		v.Breaker = new(breaker.view(q))
	}
	return v
}

func (q *queue) runningWithoutKey() uint64 { return q.live[Running] - uint64(q.runningWithKey) }

// HeldKeys returns up to limit held keys of a queue by name, starting at from.
func (m *Machine) HeldKeys(queue, from string, limit int) (list []FairKey) {
	if q := m.queueNames[queue]; q != nil {
		for h := range q.holds.from(HoldTarget{HoldKey, from}) {
			if h.Target.Scope != HoldKey || len(list) >= limit {
				break
			}
			list = append(list, m.keyView(q, h.Target.Name))
		}
	}
	return list
}

// LimitedKeys is like HeldKeys for the keys that have their own limits.
func (m *Machine) LimitedKeys(queue, from string, limit int) (list []FairKey) {
	if q := m.queueNames[queue]; q != nil {
		for t := range q.limitedKeys.from(from) {
			if len(list) >= limit {
				break
			}
			list = append(list, m.keyView(q, t.at.key))
		}
	}
	return list
}

// maxKeysSeen limits how many keys of one size class BusiestKeys examines.
const maxKeysSeen = 16_384

// BusiestKeys returns up to limit keys of a queue that have tasks or controls, by descending number
// of pending tasks and then by name. If from is not nil, the list starts at its position.
// approximate reports that some keys were skipped, none of which has twice as many pending tasks as
// the last one in the list.
func (m *Machine) BusiestKeys(queue string, from *FairKey, limit int) (list []FairKey, approximate bool) {
	q := m.queueNames[queue]
	if q == nil {
		return nil, false
	}
	start := &fairKey{pending: math.MaxUint32}
	if from != nil {
		start.pending = uint32(min(from.Pending, math.MaxUint32))
		start.at.key = from.Key
	}
	var found []*fairKey
	for size := start.size(); size >= 0 && len(found) < limit; size-- {
		n := q.keysBySize[size]
		for left := maxKeysSeen; n != 0 && left > 0; left-- {
			t := m.fairKeys.get(n)
			n = t.next
			if t.isListed(q) && busierFirst(t, start) >= 0 {
				found = append(found, t)
			}
		}
		approximate = approximate || n != 0
	}
	slices.SortFunc(found, busierFirst)
	for _, t := range found[:min(len(found), max(limit, 0))] {
		list = append(list, m.keyView(q, t.at.key))
	}
	return list, approximate
}

func (t *fairKey) isListed(q *queue) bool {
	hasTasks := t.pending > 0 || t.running > 0 || (t.at.key == "" && q.runningWithoutKey() > 0)
	return hasTasks || t.held || t.own != nil || q.openBreaker(BreakerKey, t.at.key) != nil
}

func busierFirst(a, b *fairKey) int {
	if a.pending != b.pending {
		return cmp.Compare(b.pending, a.pending)
	}
	return strings.Compare(a.at.key, b.at.key)
}
