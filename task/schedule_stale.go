package task

import "slices"

// Below LevelScheduleHealth, a task that is added to a scheduled batch has no tick. If it ends
// last, the schedule keeps tracking the batch, even after the batch has been removed. Such a run is
// stale: it blocks later ticks until the feature level rises. Below levelGrownRuns, the same
// happens if the last task had joined the batch by its unique key.

// mayTrack reports whether id is valid in schedule.live.
func (m *Machine) mayTrack(id ID) bool {
	mayBeStale := m.level >= LevelSteps && m.level < levelGrownRuns
	return m.isRun(id) || (mayBeStale && m.index.Get(id) == 0 && m.groupOf(id) != WorkflowGroup)
}

// endStaleRuns ends the runs whose batches have ended.
func (t *scheduleTable) endStaleRuns(m *Machine) {
	for _, s := range t.sorted {
		for i, id := range slices.Backward(s.live) {
			if !m.isRun(id) {
				as, _ := m.endOf(id, None)
				s.endRun(m, i, as)
			}
		}
	}
}

// leaveBatchRun is called when a task of b that has no tick ends. It may have been added before the
// feature level rose. b may be nil.
func (t *scheduleTable) leaveBatchRun(m *Machine, b *batch) {
	if b != nil && b.mayBeEndedRun() {
		t.endStaleRuns(m)
	}
}

// leaveOtherRuns is leaveBatchRun for the batches that taskEnded overlooks: those that a task
// has joined by its unique key, and the batch of a workflow's task.
func (t *scheduleTable) leaveOtherRuns(m *Machine, r *record) {
	if r.flags&(flagJoined|flagWorkflow) == 0 || m.level < levelGrownRuns {
		return
	}
	t.leaveBatchRun(m, m.batches.get(m.batchOf(r)))
	for _, id := range m.coldOf(r).joined {
		t.leaveBatchRun(m, m.batches.get(id))
	}
}
