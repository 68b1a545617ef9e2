package task_test

import (
	"cmp"
	"slices"

	"github.com/rowlock/rowlock/task"
)

// This file has the model's canary for operations that began at rerunLevel or above.

// trialFailures is the number of failures and worker deaths at which a trial fails.
const trialFailures = 3

// startTrials records that a running task has reached its handler, and has had the given number of failures.
func (m *model) startTrials(t *modelTask, failures uint8) {
	for _, o := range m.operations {
		if i := slices.Index(o.Canary, t.ID); i >= 0 && o.HasTrials {
			trial := &o.Trials[i]
			trial.Since = cmp.Or(trial.Since, t.StartedAt)
			if trial.Failures = min(trial.Failures+failures, trialFailures); trial.Failures == trialFailures {
				trial.Verdict = task.TrialFailed
			}
		}
	}
}

// endTrials gives the trials of an ended task their verdicts. A task that has shown nothing leaves its place to another.
func (m *model) endTrials(t *modelTask, as task.State) {
	for _, o := range m.operations {
		i := slices.Index(o.Canary, t.ID)
		switch {
		case i < 0 || !o.HasTrials:
		case as == task.DeadLetter:
			o.Trials[i].Verdict = task.TrialFailed
		case o.Trials[i].Verdict != task.Undecided:
		case as == task.Completed:
			o.Trials[i].Verdict = task.TrialPassed
		case o.Trials[i].Failures > 0:
			o.Trials[i].Verdict = task.TrialFailed
		default:
			o.Canary = slices.Delete(o.Canary, i, i+1)
			o.CanarySetbacks = slices.Delete(o.CanarySetbacks, i, i+1)
			o.Trials = slices.Delete(o.Trials, i, i+1)
			if o.State == task.OperationWaiting {
				o.State, o.NextAt = task.OperationRunning, m.now
			}
		}
	}
}

// evaluateTrials ends a stage once its result is certain, but before NextAt only if every trial has a verdict.
func (m *model) evaluateTrials(o *task.Operation) task.Result {
	var failed, open int
	next := m.now + o.CanaryWait
	for i, trial := range o.Trials {
		if t := m.live[o.Canary[i]]; trial.Since == 0 && t != nil && t.isHeldUnder(t.Token) {
			trial.Since = t.StartedAt
		}
		switch end := trial.Since + o.CanaryWait; {
		case trial.Verdict != task.Undecided:
			failed += b2i(trial.Verdict == task.TrialFailed)
		case trial.Since == 0:
			open++
		case m.now < end:
			open++
			next = min(next, end)
		default:
			failed += b2i(trial.Failures > 0)
		}
	}

	switch {
	case open > 0 && m.now < o.NextAt:
		return task.Result{Code: task.WrongState}
	case isTooMany(o, failed) == isTooMany(o, failed+open):
		m.endStage(o, failed)
	default:
		o.NextAt = next
	}
	return task.Result{}
}
