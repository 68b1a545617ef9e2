package task_test

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
)

// levelTriggerKeepsRun is the feature level from which a trigger replaces only a run whose kind no worker takes.
const levelTriggerKeepsRun = 11

// levelResume is the feature level from which a tick ends backoffs and replaces outdated runs.
const levelResume = 10

// longestRetrying is the most that a task with the built-in retry policy waits before it becomes a dead letter.
const longestRetrying = 47_295 * second

// noteUnreached starts, continues or ends the series of leases that did not reach the handler.
func (m *model) noteUnreached(t *modelTask, o task.Outcome) {
	if o.Kind != task.OutcomeSnooze || len(o.Data) == 0 {
		t.Unreached = task.Unreached{}
	} else if m.level >= 9 || m.level == 8 && t.Schedule != "" {
		if t.Unreached.Since == 0 {
			t.Unreached.Since = m.now
		}
		t.Unreached.Reason = string(o.Data[:min(len(o.Data), 128)])
	}
}

// forgetUnreached ends the series of the runs that a session holds when it ends.
func (m *model) forgetUnreached(session uint64) {
	for _, t := range m.leases(session) {
		if m.level >= levelResume && t.Schedule != "" {
			t.Unreached = task.Unreached{}
		}
	}
}

// hasBuiltInLimit reports whether a task is a single task of a schedule, and nobody has chosen its attempt limit.
func (m *model) hasBuiltInLimit(t *modelTask) bool {
	s, q := m.schedule(t.Schedule), m.queue(t.Queue)
	if t.OriginQueue != "" {
		q = m.queue(t.OriginQueue)
	}
	return m.level >= levelResume && s != nil && t.Workflow == 0 && t.Batch == 0 && s.Template.MaxAttempts == 0 &&
		(q == nil || q.Settings.MaxAttempts == 0) && t.MaxAttempts >= 25 && t.MaxAttempts <= 25+t.Failures
}

// endBackoffs retries the runs that hold back a tick because of the built-in retry policy.
func (m *model) endBackoffs(s *modelSchedule) {
	for _, t := range m.tasksOf(s) {
		if t.State != task.Scheduled || !t.builtInBackoff || t.RunAt <= m.now || !m.hasBuiltInLimit(t) {
			continue
		}
		m.toPending(t, false)
		if m.now-t.EnqueuedAt < longestRetrying || task.Duration(t.MaxAttempts-25)*(m.now-t.StartedAt) < longestRetrying {
			t.MaxAttempts++
		}
	}
}

// isReplaceable reports whether a deploy has left a run that no worker can run.
func (m *model) isReplaceable(s *modelSchedule, id task.ID, by task.TickOrigin) bool {
	if m.groupOf(id) != task.NoGroup {
		return false
	}
	t, current := m.live[id], s.task(modelTick{nominal: m.live[id].NominalTime})
	if s.Group != nil {
		current = s.Group.Tasks[0]
	}
	outdated := t.EnqueuedAt <= s.UpdatedAt && (s.Group != nil || t.Kind != current.Kind || string(t.Payload) != string(current.Payload))
	hasWorkers := slices.ContainsFunc(m.sessions, func(w *modelSession) bool { return m.entry(w, t.Queue) >= 0 })
	abandoned := hasWorkers && !m.isTaken(t.Queue, t.Kind) && (t.Token == 0 || m.isTaken(current.Queue, current.Kind))
	unreached := t.Unreached.Since != 0 && (by != task.FromTrigger || m.level < levelTriggerKeepsRun)
	return t.State != task.Running && outdated && (unreached || abandoned)
}

func (m *model) isTaken(queue, kind string) bool {
	return slices.ContainsFunc(m.sessions, func(w *modelSession) bool {
		return m.entry(w, queue) >= 0 && (len(w.Kinds) == 0 || slices.Contains(w.Kinds, kind))
	})
}

// replaceOutdated cancels the runs of a schedule for a tick, and reports whether it did.
func (m *model) replaceOutdated(s *modelSchedule, t modelTick) bool {
	kept := slices.ContainsFunc(s.Live, func(id task.ID) bool { return !m.isReplaceable(s, id, t.origin) })
	if m.level < levelResume || s.Policy.Overlap != task.OverlapSkip || len(s.Live) == 0 || kept || m.heldByPause(s, t) || !m.wouldAccept(s, t) {
		return false
	}
	for _, run := range m.tasksOf(s) {
		m.supersede(s, run)
	}
	return true
}

// TestOutagesAndDeploysMatchModel draws only the commands of failures and deploys, which TestModel rarely combines.
func TestOutagesAndDeploysMatchModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := newGroup(1)
		r := random{t: t, m: g.model}
		put := func() task.Command {
			next := g.clock + second
			return &task.PutSchedule{
				Name: "s", Next: next, Due: next,
				Policy: task.SchedulePolicy{Overlap: some(r, "overlap", task.OverlapSkip, task.OverlapSkip, task.OverlapQueueOne, task.OverlapAllow)},
				Template: task.NewTask{
					Queue: "q", Kind: some(r, "kind", "a", "b"), Payload: []byte(some(r, "payload", "{{nominal_unix}}", "new")),
					MaxAttempts: some[uint16](r, "attempts", 0, 0, 0, 25),
				},
			}
		}
		open := func() task.Command {
			return &task.OpenSession{Queues: []task.QueueWeight{{Queue: some(r, "queue", "q", "*"), Weight: 1}}, Kinds: []string{some(r, "takes", "a", "b")}}
		}
		g.apply(t, 1, &task.RaiseFeatureLevel{Level: some[uint32](r, "level", levelResume, levelTriggerKeepsRun)}, put(), open())
		for range 25 {
			g.clock += second
			s := g.model.schedule("s")
			tick := task.ScheduleTick{Schedule: "s", Revision: s.Revision, Nominal: s.Next, Next: g.clock + second}
			g.apply(t, 1, &task.FireSchedules{Ticks: []task.ScheduleTick{tick}}, &task.Tick{}, &task.Lease{Session: r.session(), Max: 1})
			closeSession := func() task.Command { return &task.CloseSession{Session: r.session()} }
			g.apply(t, 1, some(r, "command", r.finish, r.finish, r.finish, r.finish, put, open, closeSession, r.retry, r.reschedule)())
			if some(r, "trigger", false, true) {
				g.apply(t, 1, &task.TriggerSchedule{Name: "s"})
			}
		}
		g.check(t)
	})
}
