package task

import (
	"maps"
	"slices"
)

// view copies an operation.
func (o *operation) view() Operation {
	view := o.Operation
	view.States = slices.Clone(o.States)
	view.Exclude = slices.Clone(o.Exclude)
	view.Errors = slices.Clone(o.Errors)
	view.Canary = slices.Clone(o.Canary)
	view.CanarySetbacks = slices.Clone(o.CanarySetbacks)
	view.Trials = slices.Clone(o.Trials)
	return view
}

// Operation returns a bulk operation, or false if it does not exist or is no longer kept.
func (v View) Operation(id ID) (Operation, bool) {
	op := v.m.operations.all[id]
	if op == nil {
		return Operation{}, false
	}
	return op.view(), true
}

// Operations returns up to limit operations with IDs less than before, newest first. If before is
// 0, it starts at the newest.
func (v View) Operations(before ID, limit int) []Operation {
	ids := slices.Sorted(maps.Keys(v.m.operations.all))
	var out []Operation
	for i := len(ids) - 1; i >= 0 && len(out) < limit; i-- {
		if before == 0 || ids[i] < before {
			out = append(out, v.m.operations.all[ids[i]].view())
		}
	}
	return out
}

// UnfinishedOperations returns the operations that have not ended, oldest first.
func (v View) UnfinishedOperations() []Operation {
	if v.m.operations.unfinished == 0 {
		return nil
	}

	var out []Operation
	for _, id := range slices.Sorted(maps.Keys(v.m.operations.all)) {
		if op := v.m.operations.all[id]; !op.State.Ended() {
			out = append(out, op.view())
		}
	}
	return out
}

// NewestOperation returns the ID of the last operation that was started, or 0 if none is known.
func (v View) NewestOperation() ID { return v.m.operations.newest }

// CanaryOf returns how many of an operation's canary tasks have a known result, and how many of
// them failed again.
func (v View) CanaryOf(op *Operation) (known, failed int) {
	result := op.judgeStage(v.m)
	return len(op.Canary) - result.undecided, result.failed
}

// UnstartedTrials returns the canary tasks whose waits have not begun, because they have not started.
func (v View) UnstartedTrials(op *Operation) (ids []ID) {
	for i, trial := range op.Trials {
		if verdict, endsAt := trial.judge(v.m, op.Canary[i], op.CanaryWait); verdict == Undecided && endsAt == 0 {
			ids = append(ids, op.Canary[i])
		}
	}
	return ids
}

func (t *operationTable) usage() Usage {
	return refusingLimit("operations", t.unfinished, MaxOperations)
}
