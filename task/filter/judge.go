package filter

import (
	"errors"

	"cel.dev/cel-go/interpreter"

	"github.com/rowlock/rowlock/task"
)

// A Judge evaluates a filter in stages, from the cheapest to the most expensive, so that a scan
// can reject most tasks before it copies them or reads their payloads:
//
//  1. Chance judges all the tasks that a task.Sort describes at once.
//  2. May applies the quick conditions to one task, for one Part at a time.
//  3. Decide applies the slow conditions and then, if the result is still open, the CEL program.
//
// Match runs the last two stages for a caller that already has the task.
//
// A condition is a term of the expression that has been compiled to a Go function. Quick conditions
// normally take microseconds, and slow ones have no time bound. A Part says how much of a task has
// been read: its Outline, the Whole task without the payload, or the Payload too. A task.Sort is
// not an ordering. It describes the live tasks that have the same queue, kind, state and priority,
// and that either all have failed before or all have not.

// Judge evaluates a filter for one task after another, at a fixed time. It is not safe for
// concurrent use.
type Judge struct {
	filter      *Filter
	subject     subject   // the current task, and the state of its evaluation
	placeholder task.Task // a placeholder task that Chance fills from a task.Sort
}

// At returns a Judge that evaluates the filter at the given time. checkCancel is typically a
// context's Err method; evaluation stops when it returns an error. A nil filter matches all tasks.
func (f *Filter) At(now task.Time, checkCancel func() error) *Judge {
	if f == nil {
		f = &Filter{}
	}
	return &Judge{
		filter: f,
		subject: subject{
			now:      now,
			searches: f.searches,
			readable: f.isReadable,
			limits:   limits{checkCancel: checkCancel},
		},
	}
}

// Match is Judge.Match for a single task.
func (f *Filter) Match(
	candidate *task.Task, now task.Time, checkCancel func() error,
) (bool, error) {
	return f.At(now, checkCancel).Match(candidate)
}

// Match reports whether a task matches. If the task lacks a value that the expression reads, such
// as a label, it does not match unless the rest of the expression determines the result. The only
// errors are ErrCost and the error of the checkCancel function that was passed to At.
func (j *Judge) Match(candidate *task.Task) (bool, error) {
	for part := range j.filter.conditions.quick {
		if !j.May(candidate, Part(part)) {
			return false, nil
		}
	}
	return j.Decide(candidate)
}

// Chance reports whether the tasks that sort describes all match, cannot match, or must be
// evaluated individually.
func (j *Judge) Chance(sort *task.Sort) task.Chance {
	if j.filter.program == nil {
		return task.FullChance
	}

	j.placeholder.Queue = sort.Queue
	j.placeholder.Kind = sort.Kind
	j.placeholder.State = sort.State
	j.placeholder.Priority = sort.Priority
	j.reset(&j.placeholder)
	j.subject.failed = sort.Failed

	verdict := j.filter.conditions.bySort(&j.subject)
	switch {
	case j.subject.stopErr != nil || verdict == undecided:
		return task.SomeChance
	case verdict == yes:
		return task.FullChance
	}
	return task.NoChance
}

// May reports whether a task may match, judging by the quick conditions for the given part. The
// task must contain that part and the parts before it. A call takes a few microseconds, or longer
// if it reads a long payload.
func (j *Judge) May(candidate *task.Task, part Part) bool {
	j.subject.task = candidate
	for _, condition := range j.filter.conditions.quick[part] {
		if condition(&j.subject) != yes {
			return false
		}
	}
	return true
}

// Asks reports whether May needs the given part of a task.
func (j *Judge) Asks(part Part) bool {
	conditions := &j.filter.conditions
	if len(conditions.quick[part]) > 0 {
		return true
	}
	// A search is among the conditions for the payload, but it reads the other fields too.
	return part == Whole && conditions.search != ""
}

// Sure reports whether a task is certain to match once it has passed May for the parts before
// Payload. The caller then needs neither the payload nor Decide.
func (j *Judge) Sure() bool { return j.isDecidedByMay() && j.filter.conditions.search == "" }

// isDecidedByMay reports whether a task matches if May holds for all its parts.
func (j *Judge) isDecidedByMay() bool {
	if j.filter.program == nil {
		return true
	}
	conditions := &j.filter.conditions
	return conditions.complete && len(conditions.slow) == 0
}

// Decide completes Match for a task that has passed May for every part.
func (j *Judge) Decide(candidate *task.Task) (bool, error) {
	if j.isDecidedByMay() {
		return true, nil
	}
	if err := j.subject.checkCancel(); err != nil {
		return false, err
	}

	conditions := &j.filter.conditions
	j.reset(candidate)
	j.subject.found = conditions.search // May has matched it, so CEL need not search again

	for _, condition := range conditions.slow {
		verdict := condition(&j.subject)
		switch {
		case j.subject.stopErr != nil:
			return false, j.subject.stopErr
		case verdict == undecided:
			return j.evaluate()
		case verdict != yes:
			return false, nil
		}
	}

	if conditions.complete {
		return true, nil
	}
	return j.evaluate()
}

// reset prepares the subject for evaluating another task.
func (j *Judge) reset(candidate *task.Task) {
	subject := &j.subject
	subject.task = candidate
	subject.found = ""
	subject.failed = false
	subject.exact = false
	subject.rounded = false
	subject.form = no // the payload's form has not been computed yet
	subject.steps = 0
	subject.stopErr = nil
}

// evaluate evaluates the whole expression with CEL. CEL is strict about integers and doubles, but
// JSON does not distinguish them, so the types of the numbers may be the cause of a failure. A
// failed evaluation is therefore repeated up to twice, with other rules for numbers.
func (j *Judge) evaluate() (bool, error) {
	subject := &j.subject
	defer subject.endEvaluation()

	result, _, err := j.filter.program.Eval(subject)

	// The payload's large integers were parsed exactly, and may have failed in arithmetic with
	// doubles. Try again with all its numbers as doubles.
	if err != nil && subject.exact && subject.stopErr == nil {
		subject.rounded = true
		result, _, err = j.filter.program.Eval(subject)
	}

	// Standard CEL has no arithmetic between an integer and a double. Try the program that allows it
	// (arithmetic.go), with the payload's integers exact again.
	if err != nil && j.filter.mixedProgram != nil && subject.stopErr == nil && !isTooCostly(err) {
		subject.rounded = false
		result, _, err = j.filter.mixedProgram.Eval(subject)
	}

	switch {
	case subject.stopErr != nil:
		return false, subject.stopErr
	case err == nil:
		matches, ok := result.Value().(bool)
		return ok && matches, nil
	case isTooCostly(err):
		return false, ErrCost
	}
	// Any other error, such as a missing label, means that the task does not match.
	return false, nil
}

// endEvaluation discards what CEL's evaluation of one task has cached and counted.
func (s *subject) endEvaluation() {
	s.parsed = parsedPayload{}
	s.computed = nil
	s.results = nil
	s.built = 0
}

// isTooCostly reports whether CEL has cancelled an evaluation, as it does at costLimit.
func isTooCostly(err error) bool {
	_, cancelled := errors.AsType[interpreter.EvalCancelledError](err)
	return cancelled
}
