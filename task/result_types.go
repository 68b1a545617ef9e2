package task

import (
	"slices"

	"github.com/rowlock/rowlock/task/internal/wire"
)

// A result can have types: bytes that tell a worker's SDK what the result's JSON stands for. The
// machine does not read them. As with the value of a step, it stores them at the end of the result
// and records their size. They are therefore limited, cached, omitted and removed with it, in each
// of its three copies:
//
//	copy                             size of the types
//	the history record               cold.resultTypesLen
//	the outcome for dependent tasks  ParentOutcome.TypesLen (dependency_parent.go)
//	the child's entry in a journal   the entry's valueExtension (journal_child.go)
//
// Invariant: below levelResultTypes, no stored result has types.

// splitTypes divides a stored value into the value itself and its types, which are nil if it has
// none.
func splitTypes(stored []byte, typesLen uint32) (value, types []byte) {
	if typesLen == 0 || int(typesLen) >= len(stored) {
		return stored, nil
	}
	at := len(stored) - int(typesLen)
	return stored[:at:at], stored[at:]
}

// storableTypes returns the size of the types to store with a result: typesLen, or 0 if the result
// cannot have them.
func (m *Machine) storableTypes(result []byte, typesLen uint32) uint32 {
	if m.level < levelResultTypes || int(typesLen) >= len(result) {
		return 0
	}
	return typesLen
}

// noteResultTypes records the size of the types in the result of a task that is about to complete.
func (m *Machine) noteResultTypes(slot slot, rec *record, outcome *Outcome) {
	typesLen := m.storableTypes(outcome.Data, outcome.TypesLen)
	if typesLen == 0 {
		return
	}
	m.touch(slot, rec)
	cold := m.coldOf(rec)
	cold.resultTypesLen = typesLen
	m.setCold(rec, cold)
}

// Outcome returns how a finished task has ended, for the tasks that depend on it or have spawned it.
func (t *Task) Outcome() ParentOutcome {
	outcome := ParentOutcome{ID: t.ID, Ref: t.Ref, State: t.State, Result: t.Result}
	if len(t.ResultTypes) > 0 {
		outcome.Result = slices.Concat(t.Result, t.ResultTypes)
		outcome.TypesLen = uint32(len(t.ResultTypes))
	}
	return outcome
}

// SplitResult divides Result into the result itself and its types, which are nil if it has none.
func (o *ParentOutcome) SplitResult() (result, types []byte) { return splitTypes(o.Result, o.TypesLen) }

// Omit leaves the result out of the outcome.
func (o *ParentOutcome) Omit() {
	o.Result = nil
	o.TypesLen = 0
	o.Omitted = true
}

// tagParentTypes is the only tag in the tail of a parent's record.
const tagParentTypes = 1

// appendTags implements tailed, for the record of a parent.
func (o *ParentOutcome) appendTags(b []byte) []byte {
	if o.TypesLen == 0 {
		return b
	}
	b = append(b, tagParentTypes)
	return wire.AppendUint(b, uint64(o.TypesLen))
}

// readTag implements tailed.
func (o *ParentOutcome) readTag(tag byte, r *reader) {
	o.TypesLen = r.Uint32()
	if tag != tagParentTypes || o.TypesLen == 0 || int(o.TypesLen) >= len(o.Result) {
		r.Fail()
	}
}

// eachOutcome calls visit for each outcome of a parent that a new task carries.
func (t *NewTask) eachOutcome(visit func(*ParentOutcome)) {
	for i := range t.Ended {
		visit(&t.Ended[i])
	}
	if t.Inputs != nil {
		for i := range t.Inputs.Parents {
			visit(&t.Inputs.Parents[i])
		}
	}
}

// hasTypedParent reports whether a new task carries the result of a parent with types.
func (t *NewTask) hasTypedParent() (has bool) {
	t.eachOutcome(func(o *ParentOutcome) { has = has || o.TypesLen != 0 })
	return has
}

// hasTypedChild reports whether a new task's journal has the result of a child with types.
func (t *NewTask) hasTypedChild() bool {
	return slices.ContainsFunc(t.Steps, func(e JournalEntry) bool { return e.Kind == EntryChild && e.TypesLen != 0 })
}

// appendParentTypes encodes the size of the types of each parent's result.
func (t *NewTask) appendParentTypes(b []byte) []byte {
	t.eachOutcome(func(o *ParentOutcome) { b = wire.AppendUint(b, uint64(o.TypesLen)) })
	return b
}

// readParentTypes decodes the output of appendParentTypes. The outcomes must have been read already.
func (t *NewTask) readParentTypes(r *reader) {
	t.eachOutcome(func(o *ParentOutcome) { o.TypesLen = r.Uint32() })
}

// noteChildTypes records the size of the types in the result that the child's entry at offset has
// just received, and returns the journal, which may have moved.
func (d durableTask) noteChildTypes(m *Machine, j journal, offset int, typesLen uint32) journal {
	if typesLen == 0 {
		return j
	}
	plain := j.at(offset)
	typed := plain.withExtension(valueExtension(0 /* saveNumber */, typesLen))
	typed = append(typed, plain.inlineValue()...)
	return d.splice(m, j, offset, len(plain), typed)
}
