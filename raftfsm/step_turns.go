package raftfsm

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/rowlock/rowlock/task"
)

const (
	// maxTurns is how many tasks may run steps at once when the backlog reaches journalPercent of
	// the budget. It applies separately to tasks with and without a journal.
	maxTurns = 16
	// turnIdleTime is how long a task that is not running steps can keep its turn.
	turnIdleTime = 10 * time.Second
	// stepPause is the shortest time for which a task without a turn is snoozed. The longest is
	// twice that.
	stepPause = time.Second
)

// stepTurns decides which tasks may start steps while memory is nearly full. If all tasks ran,
// their journals would grow together and none would finish. A few at a time finish, which frees
// memory for the others. The turns are the leader's own state, and are not replicated.
//
// A task competes for these turns only if its quotas let it run steps, so no two tasks wait for
// each other's turns.
type stepTurns struct {
	guard *memoryGuard
	now   func() time.Time

	mu    sync.Mutex
	turns []stepTurn
}

// stepTurn is a task's permission to start steps.
type stepTurn struct {
	id      task.ID
	resumed bool // it had a journal when it got the turn; such tasks have their own turns
	usedAt  time.Time
}

// AdmitStep is called before a running task adds to its journal. If pause is not 0, the worker must
// start no further step of the task for that long. It returns an error only if the task ignores
// such pauses until memory is far beyond the budget.
func (n *Node) AdmitStep(id task.ID) (pause time.Duration, err error) {
	return n.memory.steps.admit(id)
}

func (s *stepTurns) admit(id task.ID) (time.Duration, error) {
	if ok, err := s.guard.quotas.admitStep(id); err != nil {
		return 0, err
	} else if !ok {
		return jitteredPause(), nil
	}
	c := s.guard.cluster.Load()
	used := s.guard.replica.footprint.Load()
	if c.budget == 0 || used < c.percent(journalPercent) {
		return 0, nil
	}
	had, has := s.take(used >= c.percent(singleTurnPercent), id, true)
	switch {
	case has:
		return 0, nil
	case !had && used >= c.percent(stepRefusalPercent):
		s.guard.refusals.Add(1)
		return 0, s.guard.refusalAt(c, used)
	}
	return jitteredPause(), nil
}

// pauseLeases sets StepPause in the lease of each task that gets no turn, so that its worker starts
// no steps. Tasks that use no steps are not affected.
func (s *stepTurns) pauseLeases(results []task.Result) {
	c := s.guard.cluster.Load()
	used := s.guard.replica.footprint.Load()
	clusterFull := c.budget != 0 && used >= c.percent(journalPercent)
	if !clusterFull && !s.guard.replica.metered.Load() {
		return
	}
	for i := range results {
		for k := range results[i].Leased {
			l := &results[i].Leased[k]
			has, _ := s.guard.quotas.admitStep(l.ID) // the error is for tasks that ignore a pause, which a new lease has not done
			if has && clusterFull {
				_, has = s.take(used >= c.percent(singleTurnPercent), l.ID, l.Journal != nil)
			}
			if !has {
				l.StepPause = jitteredPause().Microseconds()
			}
		}
	}
}

func jitteredPause() time.Duration { return stepPause + rand.N(stepPause) }

// take renews or assigns a task's turn. It reports whether the task had a turn, and whether it has
// one now.
//
// If memory is scarce, tasks with and without a journal have one turn each, and a task keeps it for
// a while when it suspends. A suspension frees no memory, so passing the turn on at once would let
// the journals grow at full speed.
func (s *stepTurns) take(scarce bool, id task.ID, resumed bool) (had, has bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	s.guard.replica.read(func(m *task.Machine) {
		has = m.LiveState(id) == task.Running
		s.turns = slices.DeleteFunc(s.turns, func(t stepTurn) bool {
			if t.id == id {
				had = true
				resumed = t.resumed
			}
			return t.id == id || t.ended(m, now, scarce)
		})
	})
	free := maxTurns
	if scarce {
		free = 1
	}
	for _, t := range s.turns {
		if t.resumed == resumed {
			free--
		}
	}
	has = has && free > 0
	if has {
		s.turns = append(s.turns, stepTurn{id, resumed, now})
	}
	return had, has
}

func (t stepTurn) ended(m *task.Machine, now time.Time, scarce bool) bool {
	idle := now.Sub(t.usedAt) >= turnIdleTime
	switch m.LiveState(t.id) {
	case task.None:
		return true
	case task.Running: // without a journal, it may be a long task that has no steps
		journal, _ := m.Journal(t.id, 0, 0)
		return idle && journal.Total == 0
	default:
		return idle || !scarce
	}
}
