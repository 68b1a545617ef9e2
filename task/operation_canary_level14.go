package task

import (
	"math"
	"slices"
)

// This file has the canary of a bulk retry that began below levelTrials. It keeps that rule to its
// end: a stage lasts until each of its tasks has ended or failed once, or until the wait has elapsed,
// and only the tasks that have failed count against it. To detect a new failure, the operation stores
// each task's setbacks at the time of the retry: the sum of its failures and worker deaths.

// For a task with a journal, comparing setbacks cannot show that it has failed again: setbacks omit
// the failures of steps, and progress resets them. failCanary therefore records a failure by
// overwriting the task's element of Operation.CanarySetbacks with one of these values. Both are
// above any real count, and the worse failure has the higher value.
const (
	// canaryAttemptFailed means that the task or one of its steps has failed an attempt. Like any
	// canary task, the task still counts as a success if it has completed when it is evaluated.
	canaryAttemptFailed = math.MaxUint32 - 1
	// canaryStepFailed means that a step has failed its last attempt. The task has failed even if its
	// handler compensates and completes.
	canaryStepFailed = math.MaxUint32
)

// setbacksOf returns the sum of a task's failures and worker deaths.
func (m *Machine) setbacksOf(rec *record) uint32 {
	extra := m.tasks.extra(rec)
	return uint32(extra.failures) + uint32(extra.deaths)
}

// failCanary records a failure in every operation that has the task as a canary task. It does
// nothing for a task without a journal. failure is canaryAttemptFailed or canaryStepFailed.
func (t *operationTable) failCanary(m *Machine, rec *record, failure uint32) {
	if t.unfinished == 0 {
		return
	}
	if !rec.hasFlag(flagJournal) || m.level < LevelStepRepairs {
		return
	}

	for _, op := range t.all { // the order has no effect
		i := slices.Index(op.Canary, rec.id)
		if i >= 0 && !op.HasTrials && op.CanarySetbacks[i] < failure {
			op.touch(m)
			op.CanarySetbacks[i] = failure
		}
	}
}

// countSetbacks counts the canary tasks whose result is known, and how many of them failed
// again. A task failed again if it is a dead letter, is still live and has had another failure or
// worker death, or has a step whose failure is final. Any other task counts as a success once it is
// no longer live, or if it sleeps until after the end of the canary wait.
func (o *Operation) countSetbacks(m *Machine) (known, failed int) {
	for i, id := range o.Canary {
		slot := m.index.Get(id)
		isLive := slot != 0
		before := o.CanarySetbacks[i]
		switch {
		case before == canaryStepFailed,
			isLive && m.canaryFailedAgain(m.tasks.At(slot), before):
			known++
			failed++
		case !isLive || m.sleepsBeyond(m.tasks.At(slot), o.NextAt):
			known++
		}
	}
	return known, failed
}

// canaryFailedAgain reports whether a live canary task has failed since its retry. setbacks is the
// task's element of Operation.CanarySetbacks.
func (m *Machine) canaryFailedAgain(rec *record, setbacks uint32) bool {
	return rec.state == DeadLetter ||
		setbacks == canaryAttemptFailed ||
		m.setbacksOf(rec) > setbacks
}

// sleepsBeyond reports whether a task is sleeping, and wakes only after the given time.
func (m *Machine) sleepsBeyond(rec *record, until Time) bool {
	extra := m.tasks.extra(rec)
	wakesAt := extra.at
	return m.level >= LevelStepRepairs && extra.reason == ReasonSleeping && wakesAt > until
}
