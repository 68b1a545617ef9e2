package raftfsm

import (
	"maps"
	"sync"
	"time"

	"github.com/rowlock/rowlock/task"
)

// Work that follows from accepted work cannot wait for room in a quota, because the tasks that wait hold that room. From pacedPercent of a
// limit on memory or payloads, it is paced instead: what it frees again costs nothing, and what it leaves behind costs time.
const (
	pacedPercent = 125
	// minHourlyGrowth is the pace of small quotas, in bytes. Others grow by their limit per hour.
	minHourlyGrowth = 4 << 20
	// paceBurst is how far children and follow-ups may run ahead of the pace.
	paceBurst = time.Minute
	// tenure is how long a running task keeps its turn at least.
	tenure = 30 * time.Second
	// Each generation of tasks has its own turn, so that children do not wait for their parents. Later ones share the last.
	generations = 3
	// Journals from this footprint have their own turn too, so that an endless loop does not stop the other tasks.
	largeJournal = 16 << 10
)

// StepsTakeTurnsIn reports whether a quota is so full that only a few of its tasks at a time may start steps.
func StepsTakeTurnsIn(full *task.QuotaError) bool { return full.Percent() >= pacedPercent }

// growthMark is an amount of bytes at a time.
type growthMark struct {
	bytes uint64
	at    time.Time
}

// ahead reports whether the growth from the mark to bytes exceeds what the pace of a limit allows until a time.
func (k growthMark) ahead(bytes, limit uint64, until time.Time) bool {
	return float64(bytes)-float64(k.bytes) > until.Sub(k.at).Hours()*float64(max(limit, minHourlyGrowth))
}

// quotaTurn lets one task run steps at full speed, so that it finishes and frees its journal.
type quotaTurn struct {
	id       task.ID
	start    growthMark // of the task's own use
	children uint64     // bytes of the children that it has spawned ahead of the pace
}

// quotaPace is the state of one limit of a quota.
type quotaPace struct {
	tasks growthMark                 // of the quota's use; paces children and follow-ups
	turns [generations + 1]quotaTurn // the last is for large journals
}

func (g *quotaGuard) paceOf(full *task.QuotaError) *quotaPace {
	key := limitKey{full.Pattern, full.Limit}
	if g.paces[key] == nil {
		g.paces[key] = &quotaPace{}
	}
	return g.paces[key]
}

func (p *quotaPace) turnOf(id task.ID) *quotaTurn {
	for i := range p.turns {
		if p.turns[i].id == id {
			return &p.turns[i]
		}
	}
	return nil
}

// take reports whether a running task has or gets a turn. A turn passes on when the pace has caught up with its holder's growth.
func (p *quotaPace) take(m *task.Machine, id task.ID, full *task.QuotaError, now time.Time) bool {
	use, generation := m.QuotaCharge(id, generations-1)
	if m.JournalFootprint(id) >= largeJournal {
		generation = generations
	}
	turn, own := &p.turns[generation], p.turnOf(id)
	if state := m.LiveState(turn.id); turn != own && state != task.None {
		held, _ := m.QuotaCharge(turn.id, 0)
		if state == task.Running && now.Sub(turn.start.at) < tenure || turn.start.ahead(held.Of(full.Limit)+turn.children, full.Max, now) {
			return false
		}
	}
	next := quotaTurn{id: id, start: growthMark{use.Of(full.Limit), now}}
	if own != nil {
		next, *own = *own, quotaTurn{}
	}
	*turn = next
	return true
}

// admitStep reports whether a task may start further steps. It returns an error if the task ignores that far beyond the limit.
func (g *quotaGuard) admitStep(id task.ID) (ok bool, err error) {
	if !g.replica.metered.Load() {
		return true, nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.replica.read(func(m *task.Machine) {
		full, limited := m.FullestQuota(m.LiveQueue(id))
		_, token, running := m.LeaseOf(id)
		if ok = !limited || !running || !StepsTakeTurnsIn(&full); ok {
			return
		}
		ok = g.paceOf(&full).take(m, id, &full, g.now())
		g.leases.update(m, task.LeaseRef{ID: id, Token: token}, func(l *leaseNote) {
			if !ok && l.paused && full.Percent() >= stepRefusalPercent {
				err = new(full)
			}
			l.paused = !ok
		})
	})
	return ok, err
}

// StepTurnHolders returns the tasks that have or last had the turns of a full quota. It must not be called during a Read.
func (n *Node) StepTurnHolders(full *task.QuotaError) (holders []task.ID) {
	n.quotas.mu.Lock()
	defer n.quotas.mu.Unlock()
	for _, t := range n.quotas.paceOf(full).turns {
		if t.id != 0 {
			holders = append(holders, t.id)
		}
	}
	return holders
}

// keepsPace reports whether a child or follow-up may be added to a paced limit.
func (r *quotaRequest) keepsPace(d *task.QuotaNeed, full *task.QuotaError) bool {
	p, burst := r.guard.paceOf(full), paceBurst
	if p.tasks.bytes == 0 || !p.tasks.ahead(full.Used, full.Max, r.now) {
		p.tasks = growthMark{full.Used, r.now}
	}
	if r.hasAdded(d) { // attempts that have begun to add follow-ups go first
		burst *= 2
	}
	if !p.tasks.ahead(full.Used, full.Max, r.now.Add(burst)) {
		return true
	}
	// The holder of a turn can always have one child, so that it can finish.
	_, second := r.parents[d.Parent]
	turn := p.turnOf(d.Parent)
	if d.Kind != task.NeedChild || turn == nil || second || r.machine.AwaitsChild(d.Parent) {
		return false
	}
	turn.children += d.Adds.Of(full.Limit)
	return true
}

// leaseNote is what quotas have done to an attempt.
type leaseNote struct {
	paused  bool             // it was told to start no further step
	added   bool             // it has added a follow-up
	refusal *task.QuotaError // of a follow-up that it has not added since
}

// leaseNotes holds the notes of running attempts.
type leaseNotes struct {
	mu    sync.Mutex // guards the fields below; no other lock is taken while it is held
	notes map[task.LeaseRef]leaseNote
	limit int // at which ended attempts are removed
}

func (x *leaseNotes) get(lease task.LeaseRef) leaseNote {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.notes[lease]
}

func (x *leaseNotes) update(m *task.Machine, lease task.LeaseRef, change func(*leaseNote)) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if len(x.notes) >= x.limit {
		maps.DeleteFunc(x.notes, func(l task.LeaseRef, _ leaseNote) bool { return l != leaseOf(m, l.ID) })
		x.limit = 2*len(x.notes) + maxTurns
	}
	note := x.notes[lease]
	change(&note)
	x.notes[lease] = note
}

func leaseOf(m *task.Machine, id task.ID) task.LeaseRef {
	if _, token, running := m.LeaseOf(id); running {
		return task.LeaseRef{ID: id, Token: token}
	}
	return task.LeaseRef{}
}

// excuse turns the failure of an attempt whose follow-up was refused into a snooze.
func (x *leaseNotes) excuse(c task.Command) {
	if finish, ok := task.Inner(c).(*task.Finish); ok {
		for i := range finish.Outcomes {
			if o := &finish.Outcomes[i]; o.Kind == task.OutcomeFail && x.get(task.LeaseRef{ID: o.ID, Token: o.Token}).refusal != nil {
				o.Kind, o.Data, o.Delay = task.OutcomeSnooze, nil, max(o.Delay, jitteredPause().Microseconds())
			}
		}
	}
}
