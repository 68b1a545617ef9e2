package task

import (
	"slices"
	"strings"
)

// operationRecords is the row of KindOperation in recordKinds.
var operationRecords = recordKind{
	load: func(l *Loader, key, value []byte) error {
		return l.loadOperation(storedID(key), value)
	},
	encode: encodeOperation,
	hashes: func(m *Machine) *hashSum { return &m.operations.hashes },
	rewind: rewindByID(
		rewindOperations,
		func(m *Machine) map[ID]*operation { return m.operations.all },
		(*operation).rewind,
	),
	checks: []func(*checker){(*checker).operations},
}

// encodeOperation encodes the plan and the progress of a bulk operation.
func encodeOperation(m *Machine, b []byte, k recordKey) []byte {
	if o, ok := m.operations.all[ID(k.id)]; ok {
		o.dirty = false
		return o.append(b)
	}
	return nil
}

// operationVersionTagged is the version of an operation record that ends with tagged optional
// fields (tail.go).
const operationVersionTagged = 2

// tagDependencyFailed is present if the operation has KeepDependencies set. The tag is followed by
// the counter Operation.DependencyFailed.
const tagDependencyFailed = 1

func (o *operation) appendTags(b []byte) []byte {
	if o.KeepDependencies {
		b = append(b, tagDependencyFailed)
		b = appendUint(b, o.DependencyFailed)
	}
	return b
}

func (o *operation) readTag(tag byte, r *reader) {
	if tag != tagDependencyFailed {
		r.fail()
		return
	}
	o.KeepDependencies = true
	o.DependencyFailed = r.uint()
}

// append encodes an operation for the state file and the hash.
func (o *operation) append(b []byte) []byte {
	tags := o.appendTags(nil)
	version := byte(recordVersion)
	if len(tags) > 0 {
		version = operationVersionTagged
	}

	b = append(b, version)
	b = append(b, byte(o.State))
	b = append(b, o.Stage)
	b = o.OperationPlan.append(b)
	b = o.Cursor.append(b)
	for _, n := range o.totals() {
		b = appendUint(b, *n)
	}

	b = appendIDs(b, o.Canary)
	for _, n := range o.CanarySetbacks {
		b = appendUint(b, uint64(n))
	}
	b = appendUint(b, uint64(o.CanaryTasks))
	b = appendUint(b, uint64(o.CanaryFailed))

	b = appendUint(b, uint64(len(o.Errors)))
	for _, e := range o.Errors {
		b = appendUint(b, uint64(e.ID))
		b = append(b, byte(e.Code))
		b = append(b, byte(e.State))
	}

	b = appendBytes(b, o.Why)
	b = appendInt(b, o.StartedAt)
	b = appendInt(b, o.UpdatedAt)
	b = appendInt(b, o.EndedAt)
	b = appendInt(b, o.NextAt)
	return append(b, tags...)
}

// totals lists the counters in the order of their encoding.
func (o *operation) totals() []*uint64 {
	return []*uint64{&o.Visited, &o.Matched, &o.Changed, &o.Skipped, &o.Failed}
}

func (o *operation) hashNow(m *Machine) uint64 {
	m.scratch = o.append(m.scratch[:0])
	return hashOf(uint64(o.ID), m.scratch)
}

// readOperation decodes the output of operation.append. The result does not alias b.
func readOperation(id ID, b []byte) (*operation, error) {
	r := reader{b: b}
	version := r.byte()
	if version != recordVersion && version != operationVersionTagged {
		return nil, errCorrupt
	}

	op := &operation{Operation: Operation{ID: id}}
	op.State = OperationState(r.byteMax(byte(operationStateCount - 1)))
	op.Stage = r.byteMax(stageAll)
	op.OperationPlan.read(&r)
	op.OperationPlan = op.clone()
	op.Cursor = r.operationCursor()
	for _, n := range op.totals() {
		*n = r.uint()
	}

	op.Canary = slices.Clone(r.ids())
	for range op.Canary {
		op.CanarySetbacks = append(op.CanarySetbacks, r.uint32())
	}
	op.CanaryTasks = r.uint32()
	op.CanaryFailed = r.uint32()

	for range r.uintMax(maxOperationErrors) {
		op.Errors = append(op.Errors, OperationError{
			ID:    ID(r.uint()),
			Code:  Code(r.byteMax(byte(codeCount - 1))),
			State: State(r.byteMax(byte(stateCount - 1))),
		})
	}

	op.Why = strings.Clone(r.string())
	op.StartedAt = r.int()
	op.UpdatedAt = r.int()
	op.EndedAt = r.int()
	op.NextAt = r.int()
	if version == operationVersionTagged {
		r.tail(op)
	}

	if r.bad || op.check(SupportedLevel) != OK || op.Stage < stageOne {
		return nil, errCorrupt
	}
	return op, r.done()
}

// loadOperation loads the record of a bulk operation.
func (l *Loader) loadOperation(id uint64, value []byte) error {
	m := l.m
	op, err := readOperation(ID(id), value)
	if err != nil || ID(id) >= m.nextID {
		return errCorrupt
	}

	m.operations.all[op.ID] = op
	m.operations.newest = op.ID
	m.operations.hashes.changed(op)
	if !op.State.Ended() {
		m.operations.unfinished++
		return nil
	}
	op.armRemoval(m)
	return nil
}
