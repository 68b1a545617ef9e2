package task

import (
	"cmp"
	"math"
	"slices"
	"strings"
)

// This file has the read API for fair keys, which group the tasks of a queue, for example by
// customer. The results are copies.
//
// A fair key's controls are its hold, its own limits and its circuit breaker.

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
func (v View) FairKey(queue, key string) FairKey {
	if q := v.m.queueNames[queue]; q != nil {
		return v.keyView(q, key)
	}
	return FairKey{Key: key}
}

// keyView copies the counts and controls of a fair key, which need not have a record.
func (v View) keyView(queue *queue, name string) FairKey {
	number := v.m.fairKeys.byKey[queueKey{queue.number, name}]
	key := v.m.fairKeys.Get(number)
	view := FairKey{Key: name, Limits: key.ownLimits()}
	if key != nil {
		view.Pending = uint64(key.pending)
		view.Running = uint64(key.running)
	}
	if name == "" { // fairKey.running is not maintained for the empty key
		view.Running = queue.runningWithoutKey()
	}

	if hold := queue.holds.Get(HoldTarget{HoldKey, name}); hold != nil {
		view.Hold = new(hold.ActiveHold)
	}
	if breaker := queue.openBreaker(BreakerKey, name); breaker != nil {
		view.Breaker = new(breaker.view(queue))
	}
	return view
}

func (q *queue) runningWithoutKey() uint64 { return q.live[Running] - uint64(q.runningWithKey) }

// HeldKeys returns up to limit held keys of a queue by name, starting at from.
func (v View) HeldKeys(queue, from string, limit int) (list []FairKey) {
	q := v.m.queueNames[queue]
	if q == nil {
		return nil
	}
	for hold := range q.holds.From(HoldTarget{HoldKey, from}) {
		if hold.Target.Scope != HoldKey || len(list) >= limit {
			break
		}
		list = append(list, v.keyView(q, hold.Target.Name))
	}
	return list
}

// LimitedKeys is like HeldKeys for the keys that have their own limits.
func (v View) LimitedKeys(queue, from string, limit int) (list []FairKey) {
	q := v.m.queueNames[queue]
	if q == nil {
		return nil
	}
	for key := range q.limitedKeys.From(from) {
		if len(list) >= limit {
			break
		}
		list = append(list, v.keyView(q, key.at.key))
	}
	return list
}

// maxKeysSeen limits how many keys of one size class BusiestKeys examines.
const maxKeysSeen = 16_384

// BusiestKeys returns up to limit keys of a queue that have tasks or controls, by descending number
// of pending tasks and then by name. If from is not nil, the list starts at its position.
// approximate reports that some keys were skipped, none of which has twice as many pending tasks as
// the last one in the list.
func (v View) BusiestKeys(
	queue string, from *FairKey, limit int,
) (list []FairKey, approximate bool) {
	q := v.m.queueNames[queue]
	if q == nil {
		return nil, false
	}
	start := &fairKey{pending: math.MaxUint32} // sorts before every key
	if from != nil {
		start.pending = uint32(min(from.Pending, math.MaxUint32))
		start.at.key = from.Key
	}

	// The queue lists its keys by size class: the keys of one class have the same number of pending
	// tasks to within a factor of two. A class is unsorted, so all its keys are candidates. Smaller
	// classes are examined only until there are enough candidates.
	var found []*fairKey
	for size := start.size(); size >= 0 && len(found) < limit; size-- {
		next := q.keysBySize[size]
		for seen := 0; next != 0 && seen < maxKeysSeen; seen++ {
			key := v.m.fairKeys.Get(next)
			next = key.next
			if key.isListed(q) && busierFirst(key, start) >= 0 {
				found = append(found, key)
			}
		}
		approximate = approximate || next != 0
	}

	slices.SortFunc(found, busierFirst)
	count := min(len(found), max(limit, 0))
	for _, key := range found[:count] {
		list = append(list, v.keyView(q, key.at.key))
	}
	return list, approximate
}

// isListed reports whether the key has tasks, a hold, its own limits or an open breaker.
func (t *fairKey) isListed(queue *queue) bool {
	running := t.running > 0 || (t.at.key == "" && queue.runningWithoutKey() > 0)
	if t.pending > 0 || running {
		return true
	}
	return t.held || t.own != nil || queue.openBreaker(BreakerKey, t.at.key) != nil
}

// busierFirst orders keys by descending number of pending tasks, and then by name.
func busierFirst(a, b *fairKey) int {
	if a.pending != b.pending {
		return cmp.Compare(b.pending, a.pending)
	}
	return strings.Compare(a.at.key, b.at.key)
}

// AdmitsControls reports whether a Team may propose a HoldTasks or SetKeyLimits, given a limit in
// bytes on Footprint.Controls. Other commands, and those that only change or remove controls, are
// always admitted.
//
// Operators need holds in an incident, even if key limits have used up the memory. Holds may
// therefore exceed the limit by a quarter. A hold on a whole queue is always admitted, because each
// queue has at most one. For the same reason, breakers do not count toward the limit.
func (v View) AdmitsControls(c Command, team Team, limit uint64) bool {
	creator, ok := c.(control)
	if !ok {
		return true
	}
	if h, ok := c.(*HoldTasks); ok {
		if h.Target.Scope == HoldQueue {
			return true
		}
		limit += limit / 4
	}

	_, growth := creator.growth(v.m)
	used := v.m.controlBytes - v.m.breakers.footprint()
	if growth == 0 || uint64(used) < limit {
		return true
	}

	// One team must not lock out the others, so there is a reserve beyond the limit for teams that
	// use little; see MayTake. Without access control, there are no teams to share it.
	if team == "" {
		return false
	}
	teamBytes := 0
	for queue := range v.m.allQueues() {
		if queue.controlBytes > 0 && team.Covers(queue.name) {
			teamBytes += queue.controlBytes - queue.breakers.bytes
		}
	}
	return MayTake(teamBytes, used, int(limit))
}
