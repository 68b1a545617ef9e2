package raftfsm

import (
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/rowlock/rowlock/task"
)

const (
	// maxTurns is how many tasks with a journal, and how many without, may run steps at once from journalPercent.
	maxTurns = 16
	// turnIdleTime is how long a task that is not running steps can keep its turn.
	turnIdleTime = 10 * time.Second
	// stepPause is the shortest time for which a task without a turn is snoozed. The longest is twice that.
	stepPause = time.Second
	// minHourlyGrowth is the least number of bytes by which the journals of a full quota may grow in an hour; see stepTurn.idleTime.
	minHourlyGrowth = 4 << 20
	// largeJournal is the journal footprint from which a task belongs to groupLarge.
	largeJournal = 16 << 10
	// minTenure is the shortest time after which a task that still runs steps gives its turn in a quota to a task that waits.
	minTenure = time.Minute
)

// stepTurns decides which tasks may start steps while memory is nearly full. If all tasks ran, their journals would grow together and none
// would finish. A few at a time finish, which frees memory for the others. The turns are the leader's own state, and are not replicated.
//
// The cluster and each quota have their own turns, at the same percentages of their limits. A task competes for
// those of its fullest quota, and only with such a turn for those of the cluster, so no two tasks wait for each other's turns.
type stepTurns struct {
	guard *memoryGuard
	now   func() time.Time

	mu    sync.Mutex
	turns []stepTurn
	// paused holds the tokens of the leases that were told to pause for a quota. Ended leases are removed when it outgrows pausedLimit.
	paused      map[task.ID]uint64
	pausedLimit int
}

// stepTurn is a task's permission to start steps.
type stepTurn struct {
	id    task.ID
	scope string // a quota's pattern, or empty for the cluster
	group turnGroup
	// since is when the task got the turn, and usedAt when it last renewed it.
	since, usedAt time.Time
	// wanted is set once another task was denied this turn.
	wanted bool
	// outgrown is set while the task waits for the turn of groupLarge. It cannot use this one, which stays taken for its idleTime.
	outgrown bool
	// In a quota, journal is the task's journal footprint when it got the turn.
	journal int
}

// turnGroup separates tasks that would otherwise starve each other. Each group has its own turns.
type turnGroup uint8

const (
	groupFresh   turnGroup = iota // had no journal when they got the turn
	groupResumed                  // had a journal
	groupLarge                    // have a large journal in a paced pool, such as tasks in an endless loop
)

// turnPool describes the turns of the cluster or of a quota.
type turnPool struct {
	scope  string
	limit  uint64 // of the quota
	scarce bool
}

// paced reports whether the pool limits how fast its journals grow; see stepTurn.idleTime. A quota can stay in this state indefinitely
// because of one task, so that task must not keep the others from finishing.
func (p turnPool) paced() bool { return p.scarce && p.limit != 0 }

func clusterPool(c *clusterMemory, used uint64) turnPool {
	return turnPool{scarce: used >= c.percent(singleTurnPercent)}
}

func quotaPool(full *task.QuotaError) turnPool {
	return turnPool{scope: full.Pattern, limit: full.Max, scarce: full.Percent() >= singleTurnPercent}
}

// AdmitStep is called before a running task adds to its journal. If pause is not 0, the worker must start no further step of the task for
// that long. It returns an error only if the task ignores such pauses until memory is far beyond the budget.
func (n *Node) AdmitStep(id task.ID) (pause time.Duration, err error) {
	return n.memory.steps.admit(id)
}

// StepsTakeTurnsIn reports whether a quota is so full that only a few of its tasks at a time may start steps.
func StepsTakeTurnsIn(full *task.QuotaError) bool { return full.Percent() >= journalPercent }

func (s *stepTurns) admit(id task.ID) (time.Duration, error) {
	if full, ok := s.fullQuota(id); ok {
		had, has := s.take(quotaPool(&full), id, true)
		// One write can take a small quota past all thresholds. A step that had started by then is still recorded.
		switch {
		case has:
		case s.notePause(id) && !had && full.Percent() >= stepRefusalPercent:
			return 0, new(full)
		default:
			return jitteredPause(), nil
		}
	}
	return s.admitInCluster(id)
}

// notePause records that a task's lease is told to pause for a quota, and reports whether it was told before.
func (s *stepTurns) notePause(id task.ID) (again bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.guard.replica.read(func(m *task.Machine) {
		if len(s.paused) >= s.pausedLimit {
			maps.DeleteFunc(s.paused, func(id task.ID, _ uint64) bool { return m.LiveState(id) != task.Running })
			s.pausedLimit = 2*len(s.paused) + maxTurns
		}
		_, token, _ := m.LeaseOf(id)
		again, s.paused[id] = s.paused[id] == token, token
	})
	return again
}

// fullQuota returns the quota in which a task needs a turn, if any.
func (s *stepTurns) fullQuota(id task.ID) (task.QuotaError, bool) {
	if !s.guard.replica.metered.Load() {
		return task.QuotaError{}, false
	}
	var full task.QuotaError
	var ok bool
	s.guard.replica.read(func(m *task.Machine) { full, ok = m.FullestQuota(m.LiveQueue(id)) })
	return full, ok && StepsTakeTurnsIn(&full)
}

func (s *stepTurns) admitInCluster(id task.ID) (time.Duration, error) {
	c, used := s.guard.cluster.Load(), s.guard.replica.footprint.Load()
	if c.budget == 0 || used < c.percent(journalPercent) {
		return 0, nil
	}
	had, has := s.take(clusterPool(c, used), id, true)
	switch {
	case has:
		return 0, nil
	case !had && used >= c.percent(stepRefusalPercent):
		s.guard.refusals.Add(1)
		return 0, c.refusal(used)
	}
	return jitteredPause(), nil
}

// pauseLeases tells the leased tasks that get no turn not to start steps. Tasks that use no steps are not affected.
func (s *stepTurns) pauseLeases(results []task.Result) {
	c, used := s.guard.cluster.Load(), s.guard.replica.footprint.Load()
	clusterFull := c.budget != 0 && used >= c.percent(journalPercent)
	if !clusterFull && !s.guard.replica.metered.Load() {
		return
	}
	for i := range results {
		for k := range results[i].Leased {
			l, has := &results[i].Leased[k], true
			if full, ok := s.fullQuota(l.ID); ok {
				if _, has = s.take(quotaPool(&full), l.ID, l.Journal != nil); !has {
					s.notePause(l.ID)
				}
			}
			if has && clusterFull {
				_, has = s.take(clusterPool(c, used), l.ID, l.Journal != nil)
			}
			if !has {
				l.StepPause = jitteredPause().Microseconds()
			}
		}
	}
}

func jitteredPause() time.Duration { return stepPause + rand.N(stepPause) }

// take renews or assigns a task's turn. It reports whether the task had a turn, and whether it has one now.
//
// If memory is scarce, each group has one turn, and a task keeps it for a while when it suspends. A suspension frees no memory, so passing
// the turn on at once would let the journals grow at full speed.
func (s *stepTurns) take(pool turnPool, id task.ID, resumed bool) (had, has bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	turn := stepTurn{id: id, scope: pool.scope, group: groupFresh, since: now}
	if resumed {
		turn.group = groupResumed
	}
	var held, running, large, expired bool
	s.guard.replica.read(func(m *task.Machine) {
		running, turn.journal = m.LiveState(id) == task.Running, m.JournalFootprint(id)
		large = pool.paced() && turn.journal >= largeJournal
		s.turns = slices.DeleteFunc(s.turns, func(t stepTurn) bool {
			if t.scope != pool.scope {
				return m.LiveState(t.id) == task.None
			}
			if t.id == id {
				held, turn = true, t
				return true
			}
			return t.ended(m, now, pool)
		})
		expired = pool.paced() && turn.wanted && now.Sub(turn.since) >= max(minTenure, turn.idleTime(m, pool))
	})
	had, group := held && !turn.outgrown, turn.group
	if large {
		group = groupLarge
	}
	switch {
	case !running || expired:
	case s.claim(pool, group):
		turn.group, turn.outgrown, turn.usedAt = group, false, now
		s.turns = append(s.turns, turn)
		return had, true
	case held && group != turn.group:
		turn.outgrown = true
		s.turns = append(s.turns, turn)
	}
	return had, false
}

// claim reports whether a group has a free turn. If it has none, its holders learn that a task waits.
func (s *stepTurns) claim(pool turnPool, group turnGroup) bool {
	free := maxTurns
	if pool.scarce {
		free = 1
	}
	for i := range s.turns {
		if t := &s.turns[i]; t.scope == pool.scope && t.group == group {
			free--
			t.wanted = t.wanted || pool.scarce
		}
	}
	return free > 0
}

// StepTurnHolders returns the tasks that have or last had the turns of a full quota. It must not be called during a Read.
func (n *Node) StepTurnHolders(full *task.QuotaError) (holders []task.ID) {
	s := &n.memory.steps
	s.mu.Lock()
	defer s.mu.Unlock()
	scope := quotaPool(full).scope
	for _, t := range s.turns {
		if t.scope == scope {
			holders = append(holders, t.id)
		}
	}
	return holders
}

// idleTime returns how long a task that is not running steps keeps its turn. In a quota, it is longer the more memory the task leaves
// behind, so that tasks that grow and never finish add about the quota's limit per hour, rather than a whole journal per turnIdleTime.
func (t stepTurn) idleTime(m *task.Machine, pool turnPool) time.Duration {
	if pool.limit == 0 {
		return turnIdleTime
	}
	grown := max(m.JournalFootprint(t.id)-t.journal, 0)
	return max(turnIdleTime, time.Hour/time.Duration(min(max(pool.limit, minHourlyGrowth), 1<<40))*time.Duration(grown))
}

func (t stepTurn) ended(m *task.Machine, now time.Time, pool turnPool) bool {
	idle := now.Sub(t.usedAt) >= t.idleTime(m, pool)
	switch m.LiveState(t.id) {
	case task.None:
		return true
	case task.Running: // without a journal, it may be a long task that has no steps
		journal, _ := m.Journal(t.id, 0, 0)
		return idle && (journal.Total == 0 || t.outgrown)
	default:
		return idle || !pool.scarce
	}
}
