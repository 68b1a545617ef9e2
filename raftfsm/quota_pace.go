package raftfsm

import (
	"maps"
	"slices"
	"time"

	"github.com/rowlock/rowlock/task"
)

// Steps, children and follow-ups cannot wait for room in a quota, because the tasks that wait hold
// that room. From pacedPercent of a limit on memory or payloads, they are paced instead: the use
// may grow by the limit per hour, and what is freed can be used again at once.
const (
	pacedPercent = 125
	// minHourlyGrowth is the pace of small quotas, in bytes.
	minHourlyGrowth = 4 << 20
	// paceBurst is how far the use may run ahead of the pace; see quotaPace.allows.
	paceBurst = time.Minute
)

// StepsTakeTurnsIn reports whether a quota is so full that the steps, children and follow-ups of
// its tasks are paced.
func StepsTakeTurnsIn(full *task.QuotaError) bool { return full.Percent() >= pacedPercent }

// growthMark is an amount of bytes at a time.
type growthMark struct {
	bytes uint64
	at    time.Time
}

// ahead reports whether the growth from the mark to bytes exceeds what the pace of a limit allows
// until a time.
func (k growthMark) ahead(bytes, limit uint64, until time.Time) bool {
	return float64(bytes)-float64(k.bytes) > until.Sub(k.at).Hours()*float64(max(limit, minHourlyGrowth))
}

// quotaPace is the state of one limit of a quota.
type quotaPace struct {
	limit uint64
	mark  growthMark // of the quota's use, when it was last within the pace

	// Steps that have run are always recorded, and can take the use far ahead of the pace. Tasks
	// then finish one at a time. Children have their own turn, so that they do not wait for their
	// parents.
	parents, children quotaTurn
}

// quotaTurn lets one task go on regardless of the pace.
type quotaTurn struct {
	holder  task.ID
	start   growthMark // of the holder's own use
	spawned uint64     // bytes of the children that the holder has spawned
}

func (g *quotaGuard) paceOf(full *task.QuotaError) *quotaPace {
	key := limitKey{full.Pattern, full.Limit}
	if p := g.paces[key]; p == nil || p.limit != full.Max {
		g.paces[key] = &quotaPace{limit: full.Max, mark: growthMark{full.Used, g.now()}}
	}
	return g.paces[key]
}

// allows reports whether the pace lets a task add to the use. A task that has begun to do so gets a
// longer burst, and a child a longer one than its parent, so that the room goes to the work that is
// closest to freeing it.
func (p *quotaPace) allows(used uint64, begun, child bool, now time.Time) bool {
	if !p.mark.ahead(used, p.limit, now) {
		p.mark = growthMark{used, now}
	}
	burst := paceBurst
	if begun {
		burst += paceBurst
	}
	if child {
		burst += 2 * paceBurst
	}
	return !p.mark.ahead(used, p.limit, now.Add(burst))
}

// take reports whether a task has or gets the turn. The turn passes on when its holder has
// finished, or is not running and the pace has caught up with what it has added.
func (t *quotaTurn) take(m *task.Machine, id task.ID, full *task.QuotaError, now time.Time) bool {
	if id == t.holder {
		return true
	}
	held, _ := m.QuotaCharge(t.holder)
	state := m.LiveState(t.holder)
	if state == task.Running || (state != task.None && t.start.ahead(held.Of(full.Limit)+t.spawned, full.Max, now)) {
		return false
	}
	use, _ := m.QuotaCharge(id)
	*t = quotaTurn{holder: id, start: growthMark{use.Of(full.Limit), now}}
	return true
}

// admitsTask reports whether a task with durable steps may go on, and returns the turn that it
// needs for that, if any.
func (p *quotaPace) admitsTask(m *task.Machine, id task.ID, full *task.QuotaError, now time.Time) (bool, *quotaTurn) {
	_, child := m.QuotaCharge(id)
	if p.allows(full.Used, m.JournalFootprint(id) > 0, child, now) {
		return true, nil
	}
	turn := &p.parents
	if child {
		turn = &p.children
	}
	return turn.take(m, id, full, now), turn
}

// admitStep reports whether a task may start further steps. It returns an error if the task ignores
// that far beyond the limit.
func (g *quotaGuard) admitStep(id task.ID) (ok bool, err error) {
	if !g.replica.metered.Load() {
		return true, nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	ok = true
	g.replica.read(func(m *task.Machine) {
		lease := leaseOf(m, id)
		note := g.notes[lease]
		for full := range m.ByteLimits(m.LiveQueue(id)) {
			if lease.ID == 0 || !StepsTakeTurnsIn(&full) {
				continue
			}
			ok, _ = g.paceOf(&full).admitsTask(m, id, &full, g.now())
			if !ok {
				if note.paused && full.Percent() >= stepRefusalPercent {
					err = new(full)
				}
				break
			}
		}
		g.setNote(m, lease, leaseNote{paused: !ok, added: note.added})
	})
	return ok, err
}

// StepTurnHolders returns the tasks that have or last had the turns of a full quota. It must not be
// called during a Read.
func (n *Node) StepTurnHolders(full *task.QuotaError) []task.ID {
	n.quotas.mu.Lock()
	defer n.quotas.mu.Unlock()
	if p := n.quotas.paces[limitKey{full.Pattern, full.Limit}]; p != nil {
		return slices.DeleteFunc([]task.ID{p.parents.holder, p.children.holder}, func(id task.ID) bool { return id == 0 })
	}
	return nil
}

// keepsPace reports whether a child or follow-up may be added to a paced limit.
func (r *quotaRequest) keepsPace(d *task.QuotaNeed, full *task.QuotaError) bool {
	p := r.guard.paceOf(full)
	if d.Kind == task.NeedFollowUp {
		return p.allows(full.Used, r.hasAdded(d), false, r.now)
	}
	ok, turn := p.admitsTask(r.machine, d.Parent, full, r.now)
	if !ok || turn == nil {
		return ok
	}
	// One child at a time is enough for the holder to finish.
	if _, second := r.parents[d.Parent]; second || r.machine.AwaitsChild(d.Parent) {
		return false
	}
	turn.spawned += d.Adds.Of(full.Limit)
	return true
}

// leaseNote is what the leader remembers about a running attempt.
type leaseNote struct {
	paused bool // it was told to start no further step
	added  bool // it has added a follow-up
}

func (g *quotaGuard) setNote(m *task.Machine, lease task.LeaseRef, note leaseNote) {
	if note == g.notes[lease] {
		return
	}
	if len(g.notes) >= g.maxNotes {
		maps.DeleteFunc(g.notes, func(l task.LeaseRef, _ leaseNote) bool { return l != leaseOf(m, l.ID) })
		g.maxNotes = 2*len(g.notes) + 1
	}
	g.notes[lease] = note
}

func leaseOf(m *task.Machine, id task.ID) task.LeaseRef {
	if _, token, running := m.LeaseOf(id); running {
		return task.LeaseRef{ID: id, Token: token}
	}
	return task.LeaseRef{}
}
