package task

import "cmp"

// A batch remembers the schedule that created it, directly or through one of its tasks, so that the
// batch's failure (batch_outcome.go) shows in the schedule's health. Only a batch that is a run of
// the schedule can hold back a tick, and only until the batch ends.

// scheduleOfTick returns the ID of the schedule that has fired a tick, or 0 if the tick was
// backfilled or its schedule is gone.
func (m *Machine) scheduleOfTick(tick tickRef) ID {
	schedule := m.schedules.byName[tick.schedule]
	if schedule == nil || !tick.isRun() || m.level < levelBatchOutcome {
		return 0
	}
	return schedule.id
}

// scheduleBehind returns the ID of the schedule that a live task works for, or 0. That is the
// schedule of its tick, of the batch whose member or callback it is, or of the task that spawned it.
func (m *Machine) scheduleBehind(task ID) ID {
	for slot := m.index.get(task); slot != 0; slot = m.index.get(task) {
		rec := m.tasks.at(slot)
		cold := m.coldOf(rec)
		if cold.tick.schedule != "" {
			return m.scheduleOfTick(cold.tick)
		}
		batch := m.batches.byID[cmp.Or(m.batchOf(rec), cold.callbackOf)]
		if batch != nil && batch.schedule != 0 {
			return batch.schedule
		}
		if cold.spawner >= task { // imported tasks could form a cycle
			break
		}
		task = cold.spawner
	}
	return 0
}

// cancelFailedRun records that an operator has given up a batch, if it is a failed run.
func (m *Machine) cancelFailedRun(batch *batch) {
	schedule := m.schedules.byID[batch.schedule]
	if schedule == nil {
		return
	}
	if i, found := schedule.runs.find(batch.id); found && schedule.runs.ended[i].State == DeadLetter {
		schedule.runs.ended[i].State = Cancelled
		m.touchSchedule(schedule)
	}
}
