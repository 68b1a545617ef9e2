package task

import (
	"slices"
	"strings"

	"github.com/rowlock/rowlock/task/internal/statehash"
	"github.com/rowlock/rowlock/task/internal/wire"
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

// The tags of an operation's record.
const (
	tagDependencyFailed = iota + 1 // Guarded.DependencyFailed; present if KeepDependencies is set
	tagKeysGuarded                 // Guarded.KeyHeld and Guarded.KeyOutdated; requires levelKeyGuard
	tagTrials                      // a Trial for each canary task; present if HasTrials is set
	tagExcluded                    // Excluded and Exclude; requires LevelSelections
	tagCause                       // requires LevelSelections
)

func (o *operation) appendTags(b []byte) []byte {
	if o.KeepDependencies {
		b = append(b, tagDependencyFailed)
		b = wire.AppendUint(b, o.Guarded.DependencyFailed)
	}
	if o.Guarded.KeyHeld > 0 || o.Guarded.KeyOutdated > 0 {
		b = append(b, tagKeysGuarded)
		b = wire.AppendUint(b, o.Guarded.KeyHeld)
		b = wire.AppendUint(b, o.Guarded.KeyOutdated)
	}
	if o.HasTrials {
		b = append(b, tagTrials)
		for _, trial := range o.Trials {
			b = wire.AppendInt(b, trial.Since)
			b = append(b, trial.Failures)
			b = append(b, byte(trial.Verdict))
		}
	}
	if o.Excluded > 0 {
		b = append(b, tagExcluded)
		b = wire.AppendUint(b, uint64(o.Excluded))
		b = appendIDs(b, o.Exclude)
	}
	if o.Cause != "" {
		b = append(b, tagCause)
		b = wire.AppendBytes(b, o.Cause)
	}
	return b
}

// readTag reads an optional field. The canary tasks must have been read already.
func (o *operation) readTag(tag byte, r *reader) {
	switch tag {
	case tagDependencyFailed:
		o.KeepDependencies = true
		o.Guarded.DependencyFailed = r.Uint()
	case tagKeysGuarded:
		o.Guarded.KeyHeld = r.Uint()
		o.Guarded.KeyOutdated = r.Uint()
	case tagTrials:
		o.HasTrials = true
		o.Trials = nil
		for range o.Canary {
			o.Trials = append(o.Trials, Trial{
				Since:    r.Int(),
				Failures: r.ByteMax(maxTrialFailures),
				Verdict:  Verdict(r.ByteMax(byte(TrialFailed))),
			})
		}
	case tagExcluded:
		o.Excluded = r.Uint32()
		o.Exclude = r.ids()
	case tagCause:
		o.Cause = strings.Clone(r.Text())
	default:
		r.Fail()
	}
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
		b = wire.AppendUint(b, *n)
	}

	b = appendIDs(b, o.Canary)
	for _, n := range o.CanarySetbacks {
		b = wire.AppendUint(b, uint64(n))
	}
	b = wire.AppendUint(b, uint64(o.CanaryTasks))
	b = wire.AppendUint(b, uint64(o.CanaryFailed))

	b = wire.AppendUint(b, uint64(len(o.Errors)))
	for _, e := range o.Errors {
		b = wire.AppendUint(b, uint64(e.ID))
		b = append(b, byte(e.Code))
		b = append(b, byte(e.State))
	}

	b = wire.AppendBytes(b, o.Why)
	b = wire.AppendInt(b, o.StartedAt)
	b = wire.AppendInt(b, o.UpdatedAt)
	b = wire.AppendInt(b, o.EndedAt)
	b = wire.AppendInt(b, o.NextAt)
	return append(b, tags...)
}

// totals lists the counters in the order of their encoding.
func (o *operation) totals() []*uint64 {
	return []*uint64{&o.Visited, &o.Matched, &o.Changed, &o.Skipped, &o.Failed}
}

func (o *operation) HashNow(m *Machine) uint64 {
	m.scratch = o.append(m.scratch[:0])
	return statehash.Of(uint64(o.ID), m.scratch)
}

// readOperation decodes the output of operation.append. The result does not alias b.
func readOperation(id ID, b []byte) (*operation, error) {
	r := newReader(b)
	version := r.Byte()
	if version != recordVersion && version != operationVersionTagged {
		return nil, wire.ErrCorrupt
	}

	op := &operation{Operation: Operation{ID: id}}
	op.State = OperationState(r.ByteMax(byte(operationStateCount - 1)))
	op.Stage = r.ByteMax(stageAll)
	op.OperationPlan.read(&r)
	op.OperationPlan = op.clone()
	op.Cursor = r.operationCursor()
	for _, n := range op.totals() {
		*n = r.Uint()
	}

	op.Canary = slices.Clone(r.ids())
	for range op.Canary {
		op.CanarySetbacks = append(op.CanarySetbacks, r.Uint32())
	}
	op.CanaryTasks = r.Uint32()
	op.CanaryFailed = r.Uint32()

	for range r.UintMax(maxOperationErrors) {
		op.Errors = append(op.Errors, OperationError{
			ID:    ID(r.Uint()),
			Code:  Code(r.ByteMax(byte(codeCount - 1))),
			State: State(r.ByteMax(byte(stateCount - 1))),
		})
	}

	op.Why = strings.Clone(r.Text())
	op.StartedAt = r.Int()
	op.UpdatedAt = r.Int()
	op.EndedAt = r.Int()
	op.NextAt = r.Int()
	if version == operationVersionTagged {
		r.tail(op)
	}

	if r.Failed() || op.check(SupportedLevel) != OK || op.Stage < stageOne {
		return nil, wire.ErrCorrupt
	}
	return op, r.Done()
}

// loadOperation loads the record of a bulk operation.
func (l *Loader) loadOperation(id uint64, value []byte) error {
	m := l.m
	op, err := readOperation(ID(id), value)
	if err != nil || ID(id) >= m.nextID {
		return wire.ErrCorrupt
	}

	m.operations.all[op.ID] = op
	m.operations.newest = op.ID
	m.operations.hashes.Changed(op)
	if len(op.Trials) > 0 {
		m.operations.trying[op.ID] = op
	}
	if !op.State.Ended() {
		m.operations.unfinished++
		return nil
	}
	op.armRemoval(m)
	return nil
}
