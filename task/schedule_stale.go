package task

import "slices"

// Below LevelScheduleHealth, a task that is added to a scheduled batch has no tick. If it ends last, the schedule keeps tracking the batch,
// even after the batch has been removed. Such a run is stale: it blocks later ticks until the feature level rises.

// mayTrack reports whether id is valid in schedule.live.
func (m *Machine) mayTrack(id ID) bool {
	return m.isRun(id) || m.level == level5 && m.index.get(id) == 0 && m.groupOf(id) != WorkflowGroup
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

// leaveBatchRun is called when a task of b that has no tick ends. It may have been added before the feature level rose. b may be nil.
func (m *Machine) leaveBatchRun(b *batch) {
	if b != nil && b.closed == b.created && b.counts.Unfinished() == 0 { // a schedule closes its batch when it creates it
		m.endStaleRuns()
	}
}
