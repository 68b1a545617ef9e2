package task

import (
	"slices"
	"strconv"
	"strings"
)

// A step with its own retries writes each failed attempt but the last with JournalWrite.Attempt.
// Such a failure is recorded and counted like that of a task, but leaves the task's attempts alone.
// The last error goes to the handler, and counts only if it fails the task.

// MaxStepAttempt is the highest number of a step's attempt.
const MaxStepAttempt = 1<<(64-refAttemptShift) - 1

// refAttemptShift is the position of the attempt's number in the ref of a failed step.
const refAttemptShift = 33

// failureRef returns the ref of a failed step.
func failureRef(detailLen uint32, run bool, attempt uint32) uint64 {
	return uint64(detailLen) | uint64(b2i(run))*refRun | uint64(attempt)<<refAttemptShift
}

// attempt returns the number of the failed attempt of a step that waits for its retry, or 0.
func (e entry) attempt() uint32 {
	if e.kind() != EntryStep || e.state() != EntryFailed {
		return 0
	}
	return uint32(e.ref() >> refAttemptShift)
}

// Below LevelStepAttempts, and for workers before 0.6.0, the number of the attempt is at the start
// of the error.
const attemptStart, attemptEnd = "attempt ", " failed: "

// AttemptPrefix returns the start of an error from which workers before 0.6.0 read the number of a
// step's attempt.
func AttemptPrefix(attempt uint32) string {
	return attemptStart + strconv.FormatUint(uint64(attempt), 10) + attemptEnd
}

// CutAttemptPrefix returns the attempt number in the prefix of text, and the rest of text. If there
// is no valid prefix, or nothing follows it, it returns 0 and the whole text.
func CutAttemptPrefix(text string) (attempt uint32, rest string) {
	number, _, _ := strings.Cut(strings.TrimPrefix(text, attemptStart), attemptEnd)
	n, _ := strconv.ParseUint(number, 10, 32)
	if rest, ok := strings.CutPrefix(text, AttemptPrefix(uint32(n))); ok && rest != "" && n > 0 && n <= MaxStepAttempt {
		return uint32(n), rest
	}
	return 0, text
}

// recordStepAttempt adds the failed attempt that w has written to the task's errors and to the counts.
func (m *Machine) recordStepAttempt(s slot, r *record, w *JournalWrite) {
	m.breakers.noteFailure(m, r, w.Attempt == 1, string(w.Value))
	c := m.coldOf(r)
	c.addError(AttemptError{
		At: m.now, Attempt: m.tasks.extra(r).attempt, Cause: CauseFailed, Message: string(w.Value), Worker: m.sessions.all[r.owner].worker,
		Step: w.Name, StepAttempt: w.Attempt,
	})
	m.detailOf(r).trim(&c)
	if !w.DelayRequested {
		m.extendStreak(r, &c)
	}
	m.setCold(r, c)
	m.noteReached(r, w.Name)
	m.updateSummary(s, r, r.state)
	m.countFailure(r)
	m.failCanary(r, canaryAttemptFailed)
	m.countQueueFailure(r)
	m.tallyStepFailure(r)
	m.touchQueue(m.queueOf(r))
}

// retriedStep identifies the last failed attempt of a step. The zero value means that there is none.
type retriedStep struct {
	name    string
	attempt uint32
	at      Time
}

// lastRetried returns the step that failed last, of those whose attempts are numbered.
func lastRetried(retries []stepRetry) retriedStep {
	for _, r := range slices.Backward(retries) {
		if e := r.step; e.attempt() != 0 {
			return retriedStep{string(e.name()), e.attempt(), e.ended()}
		}
	}
	return retriedStep{}
}

// FailingStep returns the last failed attempt of a step that is still being retried. StepAttempt is
// the number of its failures. If Errors no longer has that attempt, the result has no message and
// no worker. It returns false for a finished task and for a dead letter.
func (t *Task) FailingStep() (AttemptError, bool) {
	step := t.retried
	if step.attempt == 0 || t.State.Finished() || t.State == DeadLetter {
		return AttemptError{}, false
	}
	for _, e := range slices.Backward(t.Errors) {
		if e.Step == step.name && e.StepAttempt == step.attempt {
			return e, true
		}
	}
	return AttemptError{At: step.at, Attempt: t.Attempt, Cause: CauseFailed, Step: step.name, StepAttempt: step.attempt}, true
}

func (e AttemptError) ofStep() bool { return e.Step != "" }

// errorLevel is the level that the errors of an imported task need.
func (t *ImportedTask) errorLevel() uint32 {
	if slices.ContainsFunc(t.Errors, AttemptError.ofStep) {
		return LevelStepAttempts
	}
	return BaseLevel
}

// LimitTo is NewTask.LimitTo, and also removes the errors of steps below LevelStepAttempts, and
// Started below levelCarriedKeys.
func (t *ImportedTask) LimitTo(level uint32) {
	t.Started = t.Started && level >= levelCarriedKeys
	t.NewTask.LimitTo(level)
	if level < t.errorLevel() {
		t.Errors = slices.DeleteFunc(slices.Clone(t.Errors), AttemptError.ofStep)
	}
}
