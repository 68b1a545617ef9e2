package raftfsm

import (
	"maps"
	"slices"
	"time"

	"github.com/rowlock/rowlock/task"
)

// A quota limits the resources of the queues that match a pattern, and its use is the amount that
// those queues take now. A running task adds to the use of its quota when it records a durable
// step, spawns a child, or enqueues a follow-up task from its handler. These additions cannot wait
// for room in a full quota (quota_guard.go), because the tasks that would wait hold that room until
// they finish. The additions are slowed down, or paced, instead:
//
//   - The pace: the use may grow by the limit per hour, and what is freed can be reused at once.
//   - The burst: the use may run a few minutes ahead of the pace (quotaPace.allows).
//   - The turns: beyond the burst, one parent and one child at a time may continue (quotaTurn), so
//     that tasks still finish and free their room.
//
// Only the leader keeps this state, under quotaGuard.mu. step_turns.go has similar turns for the
// memory of the whole cluster.

const (
	// pacedPercent is the percentage of a limit on memory or payloads that must be in use for
	// pacing to start.
	pacedPercent = 125
	// minHourlyGrowth is the pace of small quotas, in bytes.
	minHourlyGrowth = 4 << 20
	// paceBurst is how far the use may run ahead of the pace; see quotaPace.allows.
	paceBurst = time.Minute
)

// StepsTakeTurnsIn reports whether a quota is so full that the steps, children and follow-ups of
// its tasks are paced.
func StepsTakeTurnsIn(full *task.QuotaError) bool { return full.Percent() >= pacedPercent }

// usageSample is the number of bytes that were in use at some time. Growth is measured from it.
type usageSample struct {
	bytes uint64
	at    time.Time
}

// ahead reports whether the growth from the sample to bytes exceeds what the pace of a limit allows
// between the sample's time and until.
func (s usageSample) ahead(bytes, limit uint64, until time.Time) bool {
	grown := float64(bytes) - float64(s.bytes)
	hourlyGrowth := float64(max(limit, minHourlyGrowth))
	return grown > until.Sub(s.at).Hours()*hourlyGrowth
}

// quotaPace is the state of one limit of a quota.
type quotaPace struct {
	limit    uint64      // in bytes
	baseline usageSample // of the quota's use, when it was last within the pace

	// Steps that have run are always recorded, and can take the use far ahead of the pace. Tasks
	// then finish one at a time. Children have their own turn, so that they do not wait for their
	// parents.
	parents, children quotaTurn
}

// quotaTurn lets one task continue regardless of the pace.
type quotaTurn struct {
	holder  task.ID
	start   usageSample // of the holder's own use
	spawned uint64      // bytes of the children that the holder has spawned
}

// paceOf returns the pace of a full limit. A limit that has changed gets a new pace, which starts
// at the current use.
func (g *quotaGuard) paceOf(full *task.QuotaError) *quotaPace {
	key := limitKey{pattern: full.Pattern, limit: full.Limit}
	pace := g.paces[key]
	if pace == nil || pace.limit != full.Max {
		baseline := usageSample{bytes: full.Used, at: g.now()}
		pace = &quotaPace{limit: full.Max, baseline: baseline}
		g.paces[key] = pace
	}
	return pace
}

// allows reports whether the pace lets a task add to the use. A task that has begun to do so gets a
// longer burst, and a child a longer one than its parent, so that the room goes to the work that is
// closest to freeing it. While the use is within the pace, allows also moves the baseline up to
// now.
func (p *quotaPace) allows(used uint64, begun, child bool, now time.Time) bool {
	if !p.baseline.ahead(used, p.limit, now) {
		p.baseline = usageSample{bytes: used, at: now} // unused growth is not saved for later
	}

	burst := paceBurst
	if begun {
		burst += paceBurst
	}
	if child {
		burst += 2 * paceBurst
	}
	return !p.baseline.ahead(used, p.limit, now.Add(burst))
}

// take gives the turn to a task if the turn is vacant, and reports whether the task now holds it.
func (t *quotaTurn) take(state task.View, id task.ID, full *task.QuotaError, now time.Time) bool {
	if id == t.holder {
		return true
	}
	if !t.vacant(state, full, now) {
		return false
	}
	use, _ := state.QuotaCharge(id)
	*t = quotaTurn{holder: id, start: usageSample{bytes: use.Of(full.Limit), at: now}}
	return true
}

// vacant reports whether the turn can pass to another task. That is the case if the holder has
// finished, or if the holder is not running and the pace has caught up with the bytes that the
// holder and its children have added.
func (t *quotaTurn) vacant(state task.View, full *task.QuotaError, now time.Time) bool {
	switch state.LiveState(t.holder) {
	case task.None:
		return true
	case task.Running:
		return false
	default:
		held, _ := state.QuotaCharge(t.holder)
		return !t.start.ahead(held.Of(full.Limit)+t.spawned, full.Max, now)
	}
}

// admitsTask reports whether a task with durable steps may continue, and returns the turn that the
// task needs for that. The turn is nil if the pace allows the task. Otherwise the task takes the
// turn if it is vacant.
func (p *quotaPace) admitsTask(
	state task.View, id task.ID, full *task.QuotaError, now time.Time,
) (bool, *quotaTurn) {
	_, child := state.QuotaCharge(id)
	begun := state.JournalFootprint(id) > 0
	if p.allows(full.Used, begun, child, now) {
		return true, nil
	}

	turn := &p.parents
	if child {
		turn = &p.children
	}
	return turn.take(state, id, full, now), turn
}

// admitStep reports whether a task may start further steps. It returns an error if the task was
// already told to pause, and the use has reached stepRefusalPercent of the limit.
func (g *quotaGuard) admitStep(id task.ID) (ok bool, err error) {
	if !g.replica.metered.Load() {
		return true, nil
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	g.replica.read(func(state task.View) { ok, err = g.paceStep(state, id) })
	return ok, err
}

// paceStep checks a task against each paced limit of its queue, and notes whether it must pause.
// Its results are those of admitStep. The caller holds g.mu.
func (g *quotaGuard) paceStep(state task.View, id task.ID) (ok bool, err error) {
	lease := leaseOf(state, id)
	running := lease.ID != 0
	note := g.notes[lease]

	ok = true
	for full := range state.ByteLimits(state.LiveQueue(id)) {
		if !running || !StepsTakeTurnsIn(&full) {
			continue
		}
		ok, _ = g.paceOf(&full).admitsTask(state, id, &full, g.now())
		if ok {
			continue
		}
		if note.paused && full.Percent() >= stepRefusalPercent {
			err = new(full)
		}
		break
	}

	note.paused = !ok
	g.setNote(state, lease, note)
	return ok, err
}

// StepTurnHolders returns the tasks that have or last had the turns of a full quota. It must not be
// called during a Read.
func (n *Node) StepTurnHolders(full *task.QuotaError) []task.ID {
	n.quotas.mu.Lock()
	defer n.quotas.mu.Unlock()

	pace := n.quotas.paces[limitKey{pattern: full.Pattern, limit: full.Limit}]
	if pace == nil {
		return nil
	}
	holders := []task.ID{pace.parents.holder, pace.children.holder}
	return slices.DeleteFunc(holders, func(id task.ID) bool { return id == 0 })
}

// keepsPace reports whether a child or follow-up may be added to a paced limit. A child that the
// pace does not allow needs its parent to hold a turn, and is then charged to that turn.
func (r *quotaRequest) keepsPace(need *task.QuotaNeed, full *task.QuotaError) bool {
	pace := r.guard.paceOf(full)
	if need.Kind == task.NeedFollowUp {
		return pace.allows(full.Used, r.hasAdded(need), false /* child */, r.now)
	}

	ok, turn := pace.admitsTask(r.state, need.Parent, full, r.now)
	if !ok || turn == nil {
		return ok
	}

	// The parent holds the turn. One child at a time is enough for it to finish.
	_, hasChildInRequest := r.parents[need.Parent]
	if hasChildInRequest || r.state.AwaitsChild(need.Parent) {
		return false
	}
	turn.spawned += need.Adds.Of(full.Limit)
	return true
}

// leaseNote is what the leader remembers about a running attempt.
type leaseNote struct {
	paused bool // it was told to start no further step
	added  bool // it has added a follow-up
}

// setNote stores the note of an attempt. The notes of attempts that have ended are removed whenever
// the map has doubled, which spreads the cost of the scan over the notes that were added.
func (g *quotaGuard) setNote(state task.View, lease task.LeaseRef, note leaseNote) {
	if note == g.notes[lease] {
		return
	}
	if len(g.notes) >= g.maxNotes {
		ended := func(noted task.LeaseRef, _ leaseNote) bool { return noted != leaseOf(state, noted.ID) }
		maps.DeleteFunc(g.notes, ended)
		g.maxNotes = 2*len(g.notes) + 1
	}
	g.notes[lease] = note
}

// leaseOf returns a task's current lease, or the zero value if the task is not running.
func leaseOf(state task.View, id task.ID) task.LeaseRef {
	if _, token, running := state.LeaseOf(id); running {
		return task.LeaseRef{ID: id, Token: token}
	}
	return task.LeaseRef{}
}
