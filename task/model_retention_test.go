package task_test

import "github.com/rowlock/rowlock/task"

// retentionLevel is the feature level from which queues can expire dead letters and keep the values of steps.
const retentionLevel = 10

// longRetentionLevel is the feature level from which a long retention lifts the default limit on the size.
const longRetentionLevel = 14

// reachesDefaultSize reports whether the default limit on the size may drop tasks of a history with these settings.
func (m *model) reachesDefaultSize(s task.QueueSettings) bool {
	return m.smallHistory && (m.level < longRetentionLevel || s.RetentionAge <= day)
}

// retentionEnd returns when a dead letter expires, or 0 if it is kept.
func (m *model) retentionEnd(t *modelTask) task.Time {
	retention := m.queueOf(t).Settings.DeadLetterRetention
	if t.State != task.DeadLetter || retention == 0 || t.Workflow != 0 || t.Batch != 0 || t.joined {
		return 0
	}
	return t.FinishedAt + retention
}

// watchRetention plans the deletion of a dead letter. It may outlive its retention by 1%, or by a second if that is longer.
func (m *model) watchRetention(t *modelTask) {
	if end := m.retentionEnd(t); end != 0 {
		slack := max(m.queueOf(t).Settings.DeadLetterRetention/100, second)
		m.planExpiry(max(end, m.now) + slack)
	}
}

func (m *model) planExpiry(at task.Time) {
	if m.nextExpiry == 0 || at < m.nextExpiry {
		m.nextExpiry = at
	}
}

// expireDeadLetters deletes the expired dead letters, except the children of live tasks.
func (m *model) expireDeadLetters() {
	if m.nextExpiry == 0 || m.nextExpiry > m.now {
		return
	}
	expired := m.liveWhere(func(t *modelTask) bool {
		end := m.retentionEnd(t)
		return end != 0 && end <= m.now && m.live[t.SpawnedBy] == nil
	})
	for _, t := range expired {
		m.remove(t)
	}
	m.nextExpiry = 0
	for _, t := range m.live {
		m.watchRetention(t)
	}
}

// setRetention draws the settings that say what a queue keeps of ended tasks.
func (r random) setRetention() task.Command {
	c := &task.SetQueue{Queue: some(r, "queue", "q", "r", "s", "dead")}
	if r.number("of the history", 0, 3) == 3 {
		c.Fields = task.FieldRetentionAge | task.FieldRetentionBytes | task.FieldRetentionTasks
		c.Settings.RetentionAge = some(r, "age", hour, 2*day, 0, day, 30*day)
		c.Settings.RetentionBytes = some(r, "bytes", uint64(0), 100)
		c.Settings.RetentionTasks = some(r, "tasks", uint64(0), 1)
		return c
	}
	c.Fields = task.FieldDeadLetterRetention | task.FieldKeepStepValues
	c.Settings.DeadLetterRetention = some(r, "dead letter retention", second, 0, 5*second, hour)
	c.Settings.KeepStepValues = some(r, "keep step values", true, false)
	return c
}
