package raftfsm

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/rowlock/rowlock/task"
)

// A task records the result of each durable step in its journal, which stays in memory until the
// task finishes. If all tasks ran steps while memory is nearly full, their journals would grow
// together and none would finish. The leader therefore gives a few tasks at a time a turn. They
// finish, which frees memory for the others. A task without a turn is told to pause.
//
// The rules tighten as the state grows beyond the memory budget (memory_guard.go):
//
//	journalPercent      maxTurns turns for tasks with a journal, and as many for tasks without one
//	singleTurnPercent   memory is scarce: one turn for each of the two groups
//	stepRefusalPercent  the steps of a task that had no turn are refused

const (
	// maxTurns is how many tasks may run steps at once when the state reaches journalPercent of the
	// memory budget. It applies separately to tasks with and without a journal.
	maxTurns = 16
	// turnIdleTime is how long a task that is not running steps can keep its turn.
	turnIdleTime = 10 * time.Second
	// stepPause is the shortest time for which a task without a turn is told to pause. The longest
	// is twice that.
	stepPause = time.Second
)

// stepTurns decides which tasks may start steps while memory is nearly full. The turns are the
// leader's own state, and are not replicated.
//
// A task competes for these turns only if its quotas let it run steps (quota_pace.go), so no two
// tasks wait for each other's turns.
type stepTurns struct {
	guard *memoryGuard
	now   func() time.Time

	mu    sync.Mutex // guards turns; taken before the replica's lock
	turns []stepTurn
}

// stepTurn is a task's permission to start steps.
type stepTurn struct {
	id      task.ID
	resumed bool      // it had a journal when it got the turn; such tasks have their own turns
	usedAt  time.Time // when the turn was assigned or last renewed
}

// AdmitStep is called before a running task adds to its journal. If pause is not 0, the worker must
// start no further step of the task for that long. It returns an error only if the task ignores
// such pauses until memory is far beyond the budget.
func (n *Node) AdmitStep(id task.ID) (pause time.Duration, err error) {
	return n.memory.steps.admit(id)
}

// admit implements Node.AdmitStep. It checks the task's quotas, and then the cluster's memory.
func (s *stepTurns) admit(id task.ID) (time.Duration, error) {
	withinQuotas, err := s.guard.quotas.admitStep(id)
	if err != nil {
		return 0, err
	}
	if !withinQuotas {
		return jitteredPause(), nil
	}

	cluster := s.guard.cluster.Load()
	used := s.guard.replica.footprint.Load()
	if cluster.budget == 0 || used < cluster.percent(journalPercent) {
		return 0, nil
	}

	scarce := used >= cluster.percent(singleTurnPercent)
	hadTurn, hasTurn := s.take(scarce, id, true /* resumed */)
	switch {
	case hasTurn:
		return 0, nil
	case !hadTurn && used >= cluster.percent(stepRefusalPercent):
		s.guard.refusals.Add(1)
		return 0, s.guard.refusalAt(cluster, used)
	}
	return jitteredPause(), nil
}

// pauseLeases sets StepPause in the lease of each task that gets no turn, so that its worker starts
// no steps. Tasks that use no steps are not affected.
func (s *stepTurns) pauseLeases(results []task.Result) {
	cluster := s.guard.cluster.Load()
	used := s.guard.replica.footprint.Load()
	clusterFull := cluster.budget != 0 && used >= cluster.percent(journalPercent)
	if !clusterFull && !s.guard.replica.metered.Load() {
		return // memory is not nearly full, and there are no quotas to check
	}

	scarce := used >= cluster.percent(singleTurnPercent)
	for i := range results {
		for k := range results[i].Leased {
			lease := &results[i].Leased[k]

			// The error is for tasks that ignore a pause, which a new lease has not done.
			admitted, _ := s.guard.quotas.admitStep(lease.ID)
			if admitted && clusterFull {
				resumed := lease.Journal != nil
				_, admitted = s.take(scarce, lease.ID, resumed)
			}
			if !admitted {
				lease.StepPause = jitteredPause().Microseconds()
			}
		}
	}
}

// jitteredPause returns a random duration between stepPause and twice that.
func jitteredPause() time.Duration { return stepPause + rand.N(stepPause) }

// take renews or assigns a task's turn. It reports whether the task had a turn, and whether it has
// one now. resumed says that the task has a journal, and selects the group of turns for which it
// competes.
//
// If memory is scarce, tasks with and without a journal have one turn each, and a task keeps its
// turn for up to turnIdleTime when it suspends, that is, stops running to wait. A suspension frees
// no memory, so passing the turn on at once would let the journals grow at full speed.
func (s *stepTurns) take(scarce bool, id task.ID, resumed bool) (had, has bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()

	// A task that has a turn gives it up and competes again, in the same group as before.
	if i := slices.IndexFunc(s.turns, func(t stepTurn) bool { return t.id == id }); i >= 0 {
		had = true
		resumed = s.turns[i].resumed
		s.turns = slices.Delete(s.turns, i, i+1)
	}

	running := false
	s.guard.replica.read(func(state task.View) {
		running = state.LiveState(id) == task.Running
		s.turns = slices.DeleteFunc(s.turns, func(t stepTurn) bool { return t.ended(state, now, scarce) })
	})
	if !running || s.freeTurns(scarce, resumed) <= 0 {
		return had, false
	}

	s.turns = append(s.turns, stepTurn{id: id, resumed: resumed, usedAt: now})
	return had, true
}

// freeTurns returns how many turns are left in one of the two groups. The result is negative if
// more turns were assigned before memory became scarce. The caller holds s.mu.
func (s *stepTurns) freeTurns(scarce, resumed bool) int {
	free := maxTurns
	if scarce {
		free = 1
	}
	for _, turn := range s.turns {
		if turn.resumed == resumed {
			free--
		}
	}
	return free
}

// ended reports whether the task has lost its turn.
func (t stepTurn) ended(state task.View, now time.Time, scarce bool) bool {
	idle := now.Sub(t.usedAt) >= turnIdleTime
	switch state.LiveState(t.id) {
	case task.None: // it has finished
		return true
	case task.Running: // without a journal, it may be a long task that has no steps
		journal, _ := state.Journal(t.id, 0, 0)
		return idle && journal.Total == 0
	default: // it is waiting to run again; see take
		return idle || !scarce
	}
}
