package task

import "slices"

// A bulk retry can begin with canary stages. Such a stage retries a few tasks, each as a trial, and
// the operation waits for their verdicts. It has up to three stages, and is done as soon as its
// scan ends:
//
//	stageOne:      retry one task, and wait     --too many fail--> OperationStopped
//	stagePercent:  retry one percent, and wait  --too many fail--> OperationStopped
//	stageAll:      retry the remaining tasks    --the scan ends--> OperationDone
//
// A verdict needs evidence. The wait of a trial counts from its task's first start, so a task that
// cannot start has no verdict, and the operation waits for as long as it matters.
//
//   - A task passes if it completes, suspends after progress, or lasts the wait without a failure.
//   - It fails if it is a dead letter again, has maxTrialFailures failures, uses up the attempts of a
//     step, or has failed and is unfinished when its wait ends.
//   - If it is cancelled or deleted first, it shows nothing, and another task takes its place.
//
// operation_canary_level14.go has the rule for operations that began below levelTrials.

// maxTrialFailures is the number of failed attempts and worker deaths at which a trial fails. With
// fewer, one passing error would stop the operation.
const maxTrialFailures = 3

// Verdict is the result of a trial.
type Verdict uint8

// The verdicts. Their numbers are part of the state file's format.
const (
	Undecided Verdict = iota
	TrialPassed
	TrialFailed
)

// Trial is what a canary task has done since its retry.
//
// Invariant: while Verdict is Undecided, the task is live and not a dead letter.
type Trial struct {
	// Since is the start of the first lease that is known to have reached the handler, or 0.
	Since    Time
	Failures uint8 // of the task and its steps, and worker deaths; at most maxTrialFailures
	// Verdict is set by an event. The end of the wait does not set it; see judge.
	Verdict Verdict
}

// judge returns the verdict on the trial of a task. If it is Undecided, endsAt is the end of the
// trial's wait, or 0 if the task has yet to start.
func (t Trial) judge(m *Machine, id ID, wait Duration) (verdict Verdict, endsAt Time) {
	if t.Verdict != Undecided {
		return t.Verdict, 0
	}
	slot := m.index.Get(id)
	if slot == 0 {
		return TrialFailed, 0 // a repair has dropped the task
	}

	since := t.Since
	if rec := m.tasks.At(slot); since == 0 && rec.state == Running && !m.tasks.isOverdue(rec) {
		since = m.tasks.extra(rec).started
	}
	switch {
	case since == 0:
		return Undecided, 0
	case m.now < after(since, wait):
		return Undecided, after(since, wait)
	case t.Failures > 0:
		return TrialFailed, 0
	}
	return TrialPassed, 0
}

// stageResult counts the verdicts of a canary stage.
type stageResult struct {
	failed    int
	undecided int
	nextAt    Time // no wait of an undecided trial ends before this time
}

// judgeStage returns the present result of the operation's canary stage.
func (o *Operation) judgeStage(m *Machine) stageResult {
	if !o.HasTrials {
		known, failed := o.countSetbacks(m)
		return stageResult{failed: failed, undecided: len(o.Canary) - known}
	}

	result := stageResult{nextAt: after(m.now, o.CanaryWait)}
	for i, trial := range o.Trials {
		verdict, endsAt := trial.judge(m, o.Canary[i], o.CanaryWait)
		result.failed += b2i(verdict == TrialFailed)
		result.undecided += b2i(verdict == Undecided)
		if endsAt != 0 {
			result.nextAt = min(result.nextAt, endsAt)
		}
	}
	return result
}

// tolerates reports whether the canary stage passes with the given number of failed tasks.
func (o *Operation) tolerates(failed int) bool {
	return failed*1000 <= len(o.Canary)*int(o.CanaryFailures) // CanaryFailures is in thousandths
}

// evaluateCanary ends a canary stage once every trial has a verdict. From NextAt on, it also ends the
// stage if the undecided trials cannot change its result. It stops the operation if too many failed.
func (o *operation) evaluateCanary(m *Machine) Result {
	result := o.judgeStage(m)
	if result.undecided > 0 && m.now < o.NextAt {
		return Result{Code: WrongState}
	}

	o.touch(m)
	isOpen := o.tolerates(result.failed) && !o.tolerates(result.failed+result.undecided)
	if isOpen && o.HasTrials {
		o.NextAt = result.nextAt
		return Result{}
	}

	o.UpdatedAt = m.now
	o.NextAt = m.now
	o.CanaryTasks = uint32(len(o.Canary))
	o.CanaryFailed = uint32(result.failed)
	if !o.tolerates(result.failed) {
		o.end(m, OperationStopped)
		return Result{}
	}

	o.State = OperationRunning
	o.clearCanary(m)
	o.Stage++
	return Result{}
}

// addCanary adds a task that the operation has just retried to the current stage.
func (o *operation) addCanary(m *Machine, rec *record) {
	o.Canary = append(o.Canary, rec.id)
	o.CanarySetbacks = append(o.CanarySetbacks, m.setbacksOf(rec))
	if o.HasTrials {
		o.Trials = append(o.Trials, Trial{})
		m.operations.trying[o.ID] = o
	}
}

// dropTrial takes the task with index i out of the stage, which then lacks a task again.
func (o *operation) dropTrial(m *Machine, i int) {
	o.Canary = slices.Delete(o.Canary, i, i+1)
	o.CanarySetbacks = slices.Delete(o.CanarySetbacks, i, i+1)
	o.Trials = slices.Delete(o.Trials, i, i+1)
	if len(o.Trials) == 0 {
		o.clearCanary(m)
	}
	if o.State == OperationWaiting {
		o.State = OperationRunning
		o.NextAt = m.now
	}
}

// clearCanary forgets the tasks of the current stage.
func (o *operation) clearCanary(m *Machine) {
	o.Canary = nil
	o.CanarySetbacks = nil
	o.Trials = nil
	delete(m.operations.trying, o.ID)
}

// eachTrial calls change for every trial of a task, with its operation and its index there.
func (t *operationTable) eachTrial(m *Machine, id ID, change func(op *operation, i int)) {
	for _, op := range t.trying { // the order has no effect
		if i := slices.Index(op.Canary, id); i >= 0 {
			op.touch(m)
			change(op, i)
		}
	}
}

// noteStart records that the current lease of a trial's task has reached the handler.
func (t *Trial) noteStart(m *Machine, rec *record) {
	if t.Since == 0 {
		t.Since = m.tasks.extra(rec).started
	}
}

// noteFailure records a failed attempt of a running task or of one of its steps.
func (t *operationTable) noteFailure(m *Machine, rec *record) {
	t.failCanary(m, rec, canaryAttemptFailed)
	t.noteSetback(m, rec)
}

// noteSetback counts a failure or a worker death against the trials of a running task.
func (t *operationTable) noteSetback(m *Machine, rec *record) {
	t.eachTrial(m, rec.id, func(op *operation, i int) {
		trial := &op.Trials[i]
		trial.noteStart(m, rec)
		trial.Failures = min(trial.Failures+1, maxTrialFailures)
		if trial.Failures == maxTrialFailures {
			trial.Verdict = TrialFailed
		}
	})
}

// noteFailedStep records that a step has used up its attempts. The trial has failed even if the
// handler compensates and completes.
func (t *operationTable) noteFailedStep(m *Machine, rec *record) {
	t.failCanary(m, rec, canaryStepFailed)
	t.eachTrial(m, rec.id, func(op *operation, i int) { op.Trials[i].Verdict = TrialFailed })
}

// noteOutcome records that a running task snoozes or suspends without a failure.
func (t *operationTable) noteOutcome(m *Machine, rec *record, outcome *Outcome) {
	if len(t.trying) == 0 || outcome.Kind == OutcomeComplete || !m.isSuccess(rec, outcome) {
		return
	}
	t.eachTrial(m, rec.id, func(op *operation, i int) {
		trial := &op.Trials[i]
		trial.noteStart(m, rec)
		if trial.Verdict == Undecided && outcome.Kind == OutcomeSuspend && m.madeProgress(rec) {
			trial.Verdict = TrialPassed
		}
	})
}

// noteEnd records that a task has become a dead letter, has finished or has been deleted.
func (t *operationTable) noteEnd(m *Machine, rec *record, to State) {
	if len(t.trying) == 0 {
		return
	}
	t.eachTrial(m, rec.id, func(op *operation, i int) {
		switch trial := &op.Trials[i]; {
		case to == DeadLetter:
			trial.Verdict = TrialFailed
		case trial.Verdict != Undecided:
		case to == Completed:
			trial.Verdict = TrialPassed
		case trial.Failures > 0:
			trial.Verdict = TrialFailed
		default:
			op.dropTrial(m, i)
		}
	})
}
