package task

import "slices"

// Below LevelScheduleHealth, a task that is added to a scheduled batch has no tick. If it ends
// last, the schedule keeps tracking the batch, even after the batch has been removed. Such a run is
// stale: it blocks later ticks until the feature level rises. Below levelGrownRuns, the same
// happens if the last task had joined the batch by its unique key.

// mayTrack reports whether id is valid in schedule.live.
func (m *Machine) mayTrack(id ID) bool {
	mayBeStale := m.level >= LevelSteps && m.level < levelGrownRuns
	return m.isRun(id) || (mayBeStale && m.index.get(id) == 0 && m.groupOf(id) != WorkflowGroup)
}

// endStaleRuns ends the runs whose batches have ended.
func (m *Machine) endStaleRuns() {
	for _, s := range m.schedules.sorted {
		for i, id := range slices.Backward(s.live) {
			if !m.isRun(id) {
				as, _ := m.endOf(id, None)
				m.endRun(s, i, as)
			}
		}
	}
}

// leaveBatchRun is called when a task of b that has no tick ends. It may have been added before the
// feature level rose. b may be nil.
func (m *Machine) leaveBatchRun(b *batch) {
	if b != nil && b.mayBeEndedRun() {
		m.endStaleRuns()
	}
}

// leaveOtherRuns is leaveBatchRun for the batches that leaveSchedule overlooks: those that a task
// has joined by its unique key, and the batch of a workflow's task.
func (m *Machine) leaveOtherRuns(r *record) {
	if r.flags&(flagJoined|flagWorkflow) == 0 || m.level < levelGrownRuns {
		return
	}
	m.leaveBatchRun(m.batches.get(m.batchOf(r)))
	for _, id := range m.coldOf(r).joined {
		m.leaveBatchRun(m.batches.get(id))
	}
}
