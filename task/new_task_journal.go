package task

import (
	"slices"

	"github.com/rowlock/rowlock/task/internal/wire"
)

// A journal records the durable steps of a task, one entry for each. This file encodes the journal
// with which a rerun or imported task starts (NewTask.Steps) for the Raft log. JournalEntry
// documents the fields. The stored form of a journal is different; see journal.go.
//
// Released encodings never change, so the fields that a later feature level (level.go) added to an
// entry follow the whole list, in a section that is named after the level. Each section has a row
// for every entry, and a presence bit in the task (new_task_encode.go):
//
//	section       level  contents
//	entries       5      the count, and each entry's name, state, value and times
//	step rules    6      what failures, races and mailboxes need; then NewTask.Inherits
//	step repairs  9      PlainSleep, Supplied and SaveNumber
//	value types   14     TypesLen

// appendEntries encodes the initial journal of a NewTask.
func appendEntries(b []byte, entries []JournalEntry) []byte {
	b = wire.AppendUint(b, uint64(len(entries)))
	for i := range entries {
		e := &entries[i]
		b = append(b, byte(e.Kind))
		b = append(b, byte(e.State))
		b = wire.AppendBytes(b, e.Name)
		b = wire.AppendBytes(b, e.Value)
		b = wire.AppendBool(b, e.Omitted)
		b = wire.AppendInt(b, e.StartedAt)
		b = wire.AppendInt(b, e.FinishedAt)
		b = wire.AppendInt(b, e.Deadline)
		b = wire.AppendUint(b, uint64(e.Child))
		b = wire.AppendUint(b, e.Revision)
		b = wire.AppendUint(b, uint64(e.Number))
		b = wire.AppendUint(b, uint64(e.Position))
	}
	return b
}

// minEntry is the smallest encoding of a JournalEntry: one byte for each field in appendEntries.
const minEntry = 12

// entries decodes the output of appendEntries.
func (r *reader) entries() (entries []JournalEntry) {
	for range r.CountOf(minEntry) {
		entries = append(entries, JournalEntry{
			Kind:       EntryKind(r.ByteMax(byte(entryKindCount - 1))),
			State:      EntryState(r.ByteMax(byte(entryStateCount - 1))),
			Name:       r.Text(),
			Value:      r.Bytes(),
			Omitted:    r.Bool(),
			StartedAt:  r.Int(),
			FinishedAt: r.Int(),
			Deadline:   r.Int(),
			Child:      ID(r.Uint()),
			Revision:   r.Uint(),
			Number:     r.Uint32(),
			Position:   r.Uint32(),
		})
	}
	return entries
}

// usesStepRules reports whether a new task requires LevelStepRules.
func (t *NewTask) usesStepRules() bool {
	for i := range t.Steps {
		if t.Steps[i].usesStepRules() {
			return true
		}
	}
	return t.Inherits != nil
}

// usesStepRules reports whether the entry requires LevelStepRules.
func (e *JournalEntry) usesStepRules() bool {
	isRaceOrMessage := e.Kind > EntryChild // the only kinds after EntryChild
	return isRaceOrMessage ||
		e.DetailLen != 0 ||
		e.Attempt != 0 ||
		e.Mailbox != "" ||
		len(e.Candidates) > 0 ||
		e.Digest != 0 ||
		e.Provisional ||
		e.ByOperator ||
		e.Reopened ||
		e.Confirmed ||
		e.Interrupted ||
		e.Keep ||
		e.Starts ||
		e.Run
}

// appendStepRules encodes the fields of a new task and of its entries that LevelStepRules adds.
func (t *NewTask) appendStepRules(b []byte) []byte {
	for i := range t.Steps {
		e := &t.Steps[i]

		// Attempt shares a varint with DetailLen, in the upper 32 bits. It is 0 below
		// LevelStepAttempts, so older versions read only the length.
		lengthAndAttempt := uint64(e.DetailLen)
		lengthAndAttempt |= uint64(e.Attempt) << 32
		b = wire.AppendUint(b, lengthAndAttempt)
		b = wire.AppendBytes(b, e.Mailbox)
		b = wire.AppendNumbers(b, e.Candidates)
		b = wire.AppendUint(b, e.Digest)
		b = wire.AppendFlags(b,
			e.Provisional,
			e.ByOperator,
			e.Reopened,
			e.Confirmed,
			e.Interrupted,
			e.Keep,
			e.Starts,
			e.Run,
		)
	}

	b = wire.AppendBool(b, t.Inherits != nil)
	if t.Inherits != nil {
		b = t.Inherits.append(b)
	}
	return b
}

// readStepRules decodes the output of appendStepRules. t.Steps must have been read already.
func (t *NewTask) readStepRules(r *reader) {
	for i := range t.Steps {
		e := &t.Steps[i]
		lengthAndAttempt := r.Uint()
		e.DetailLen = uint32(lengthAndAttempt)
		e.Attempt = uint32(lengthAndAttempt >> 32)
		e.Mailbox = r.Text()
		e.Candidates = r.Numbers()
		e.Digest = r.Uint()
		r.Flags(
			&e.Provisional,
			&e.ByOperator,
			&e.Reopened,
			&e.Confirmed,
			&e.Interrupted,
			&e.Keep,
			&e.Starts,
			&e.Run,
		)
	}

	if hasInherits := r.Bool(); hasInherits {
		t.Inherits = new(Inheritance)
		t.Inherits.read(r)
	}
}

// usesStepRepairs reports whether a new task requires LevelStepRepairs.
func (t *NewTask) usesStepRepairs() bool {
	return slices.ContainsFunc(t.Steps, func(e JournalEntry) bool {
		return e.PlainSleep || e.Supplied || e.SaveNumber != 0
	})
}

// appendStepRepairs encodes the fields of a new task's entries that LevelStepRepairs adds.
func (t *NewTask) appendStepRepairs(b []byte) []byte {
	for i := range t.Steps {
		e := &t.Steps[i]
		b = wire.AppendFlags(b, e.PlainSleep, e.Supplied)
		b = wire.AppendUint(b, e.SaveNumber)
	}
	return b
}

// readStepRepairs decodes the output of appendStepRepairs. t.Steps must have been read already.
func (t *NewTask) readStepRepairs(r *reader) {
	for i := range t.Steps {
		e := &t.Steps[i]
		r.Flags(&e.PlainSleep, &e.Supplied)
		e.SaveNumber = r.Uint()
	}
}

// usesValueTypes reports whether a new task requires levelValueTypes.
func (t *NewTask) usesValueTypes() bool {
	return slices.ContainsFunc(t.Steps, func(e JournalEntry) bool { return e.TypesLen != 0 })
}

// appendValueTypes encodes the field of a new task's entries that levelValueTypes adds.
func (t *NewTask) appendValueTypes(b []byte) []byte {
	for i := range t.Steps {
		b = wire.AppendUint(b, uint64(t.Steps[i].TypesLen))
	}
	return b
}

// readValueTypes decodes the output of appendValueTypes. t.Steps must have been read already.
func (t *NewTask) readValueTypes(r *reader) {
	for i := range t.Steps {
		t.Steps[i].TypesLen = r.Uint32()
	}
}
