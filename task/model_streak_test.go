package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
	"pgregory.net/rapid"
)

const mixedStreaksLevel = 11

// modelStreak has a queue's failures since its last success.
type modelStreak struct {
	successes int
	failures  []task.Time
	last      task.ID
}

// modelStreakRef says where a task last failed, and how many successes that queue had by then.
type modelStreakRef struct {
	queue     *modelQueue
	successes int
	straggler bool
}

func (t *modelTask) isRun() bool { return t.Schedule != "" && !t.backfilled }

func (t *modelTask) isInStreak() bool {
	return t.streak.queue != nil && t.streak.successes == t.streak.queue.streak.successes
}

func (t *modelTask) leaveStreak(to *modelQueue) {
	if t.isInStreak() && t.streak.queue != to {
		t.streak = modelStreakRef{}
	}
}

// failingTasks returns the tasks that have failed in q since its last success.
func (m *model) failingTasks(q *modelQueue) []*modelTask {
	return m.liveWhere(func(t *modelTask) bool { return t.streak.queue == q && t.isInStreak() })
}

func formStreak(tasks []*modelTask) bool {
	return len(tasks) > 1 || len(tasks) == 1 && !tasks[0].streak.straggler
}

func (m *model) noteFailure(t *modelTask) {
	if m.level < task.LevelFailureStreaks || t.isRun() {
		return
	}
	q := m.queueOf(t)
	straggler := m.level >= mixedStreaksLevel && t.streak.queue == q && (t.streak.straggler || !t.isInStreak())
	if failing := m.failingTasks(q); len(failing) == 0 || !formStreak(failing) && !straggler {
		q.streak.failures = nil
	}
	q.streak.failures = append(q.streak.failures, m.now)
	q.streak.last = t.ID
	t.streak = modelStreakRef{q, q.streak.successes, straggler}
}

func (m *model) noteSuccess(t *modelTask) {
	reportsOwnQueue := t.Failure != nil && t.Failure.Queue == t.Queue
	if reportsOwnQueue || t.isRun() && m.level >= mixedStreaksLevel {
		return
	}
	m.queueOf(t).streak.successes++
}

func (m *model) streakView(q *modelQueue) task.FailureStreak {
	failing := m.failingTasks(q)
	if !formStreak(failing) {
		return task.FailureStreak{}
	}
	view := task.FailureStreak{Failures: uint64(len(q.streak.failures)), Tasks: uint64(len(failing)), Since: q.streak.failures[0]}
	for _, t := range failing {
		if t.ID == q.streak.last {
			view.Last = t.ID
		}
	}
	return view
}

func compareStreaks(t reporter, r *replica, m *model) {
	t.Helper()
	for _, q := range m.allQueues() {
		got := r.machine.View().FailureStreak(q.Name)
		same(t, "failure streak of queue "+q.Name, got, m.streakView(q))
	}
}

// TestStreaksMatchTheModel mixes tasks, runs and backfills in one queue, with operators' commands, restarts and an upgrade.
func TestStreaksMatchTheModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := newGroup(2)
		r := random{t, g.model}
		plain := task.NewTask{Queue: "q"}
		put := &task.PutSchedule{Name: "s", Next: g.clock + 7*day, Due: g.clock + 7*day, Template: plain}
		g.apply(t, 1,
			&task.RaiseFeatureLevel{Level: some(r, "level", mixedStreaksLevel, task.LevelFailureStreaks)},
			&task.OpenSession{Queues: []task.QueueWeight{{Queue: "*", Weight: 1}}},
			put)
		saving := g.replicas[1]
		for range 15 {
			g.clock += hour
			command := some[task.Command](r, "command",
				&task.Enqueue{Tasks: []task.NewTask{plain}},
				&task.TriggerSchedule{Name: "s"},
				&task.BackfillSchedule{Name: "s", Nominals: []task.Time{start}},
				some(r, "repair", r.cancel, r.move, r.retry, r.delete)(),
				&task.RaiseFeatureLevel{Level: mixedStreaksLevel})
			g.apply(t, 1, command, &task.Tick{}, &task.Lease{Session: 1, Max: 3})
			for _, l := range g.model.liveWhere(func(l *modelTask) bool { return l.State == task.Running }) {
				kind := some(r, "outcome", task.OutcomeFail, task.OutcomeComplete, task.OutcomeFail, task.OutcomeFailPermanent)
				g.apply(t, 1, &task.Finish{Outcomes: []task.Outcome{{ID: l.ID, Token: l.Token, Kind: kind}}})
				compareStreaks(t, saving, g.model)
			}
			if err := some(r, "then", saving.checkpoint, saving.restart)(); err != nil {
				t.Fatal(err)
			}
		}
		g.check(t)
	})
}
