package journal

import (
	"errors"
	"slices"
)

// isSnooze reports whether err asks for a snooze of the task.
func isSnooze(err error) bool {
	defer func() { _ = recover() }() // the error's methods are the program's code
	type snoozeError interface {
		error
		Snoozes()
	}
	_, ok := errors.AsType[snoozeError](err)
	return ok
}

// setSnoozed notes whether the last call of a step has returned a snooze.
func (j *Journal) setSnoozed(step string, snoozed bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.snoozedSteps = slices.DeleteFunc(j.snoozedSteps, func(name string) bool { return name == step })
	if snoozed {
		j.snoozedSteps = append(j.snoozedSteps, step)
	}
}

// reportCaughtSnooze warns if a suspended handler has returned err instead of a step's snooze. A
// snooze is not recorded, so the replay runs that step again, although the handler may have done
// its work in another way.
func (j *Journal) reportCaughtSnooze(err error) {
	j.mu.Lock()
	steps := slices.Clone(j.snoozedSteps)
	j.mu.Unlock()
	if len(steps) == 0 || j.attempt.Warner == nil {
		return
	}
	if !isSnooze(err) {
		j.attempt.Warner.WarnOfCaughtSnooze(steps[0])
	}
}
