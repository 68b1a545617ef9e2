package task

import (
	"slices"
	"strings"
)

// append encodes an operation for the state file and the hash.
func (o *operation) append(b []byte) []byte {
	b = append(b, recordVersion, byte(o.State), o.Stage)
	b = o.Cursor.append(o.OperationPlan.append(b))
	for _, n := range o.totals() {
		b = appendUint(b, *n)
	}
	b = appendIDs(b, o.Canary)
	for _, n := range o.CanarySetbacks {
		b = appendUint(b, uint64(n))
	}
	b = appendUint(appendUint(b, uint64(o.CanaryTasks)), uint64(o.CanaryFailed))
	b = appendUint(b, uint64(len(o.Errors)))
	for _, e := range o.Errors {
		b = append(appendUint(b, uint64(e.ID)), byte(e.Code), byte(e.State))
	}
	b = appendBytes(b, o.Why)
	return appendInt(appendInt(appendInt(appendInt(b, o.StartedAt), o.UpdatedAt), o.EndedAt), o.NextAt)
}

func (o *operation) totals() []*uint64 {
	return []*uint64{&o.Visited, &o.Matched, &o.Changed, &o.Skipped, &o.Failed}
}

func readOperation(id ID, b []byte) (*operation, error) {
	r := reader{b: b}
	if r.byte() != recordVersion {
		return nil, errCorrupt
	}
	o := &operation{Operation: Operation{ID: id}}
	o.State, o.Stage = OperationState(r.byteMax(byte(operationStateCount-1))), r.byteMax(stageAll)
	o.OperationPlan.read(&r)
	o.OperationPlan = o.clone()
	o.Cursor = r.operationCursor()
	for _, n := range o.totals() {
		*n = r.uint()
	}
	o.Canary = slices.Clone(r.ids())
	for range o.Canary {
		o.CanarySetbacks = append(o.CanarySetbacks, uint32(r.uintMax(1<<32-1)))
	}
	o.CanaryTasks, o.CanaryFailed = uint32(r.uintMax(1<<32-1)), uint32(r.uintMax(1<<32-1))
	for range r.uintMax(maxOperationErrors) {
		o.Errors = append(o.Errors, OperationError{
			ID: ID(r.uint()), Code: Code(r.byteMax(byte(codeCount - 1))), State: State(r.byteMax(byte(stateCount - 1))),
		})
	}
	o.Why = strings.Clone(r.string())
	o.StartedAt, o.UpdatedAt, o.EndedAt, o.NextAt = r.int(), r.int(), r.int(), r.int()
	if r.bad || o.check() != OK || o.Stage < stageOne {
		return nil, errCorrupt
	}
	return o, r.done()
}

// operation loads the record of a bulk operation.
func (l *Loader) operation(id uint64, value []byte) error {
	m := l.m
	o, err := readOperation(ID(id), value)
	if err != nil || ID(id) >= m.nextID {
		return errCorrupt
	}
	m.operations.all[o.ID] = o
	m.operations.newest = o.ID
	m.operations.hashes.changed(o)
	if !o.State.Ended() {
		m.operations.unfinished++
		return nil
	}
	m.armOperationRemoval(o)
	return nil
}
