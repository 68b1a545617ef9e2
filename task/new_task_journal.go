package task

import "slices"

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
	b = appendUint(b, uint64(len(entries)))
	for i := range entries {
		e := &entries[i]
		b = append(b, byte(e.Kind))
		b = append(b, byte(e.State))
		b = appendBytes(b, e.Name)
		b = appendBytes(b, e.Value)
		b = appendBool(b, e.Omitted)
		b = appendInt(b, e.StartedAt)
		b = appendInt(b, e.FinishedAt)
		b = appendInt(b, e.Deadline)
		b = appendUint(b, uint64(e.Child))
		b = appendUint(b, e.Revision)
		b = appendUint(b, uint64(e.Number))
		b = appendUint(b, uint64(e.Position))
	}
	return b
}

// minEntry is the smallest encoding of a JournalEntry: one byte for each field in appendEntries.
const minEntry = 12

// entries decodes the output of appendEntries.
func (r *reader) entries() (entries []JournalEntry) {
	for range r.countOf(minEntry) {
		entries = append(entries, JournalEntry{
			Kind:       EntryKind(r.byteMax(byte(entryKindCount - 1))),
			State:      EntryState(r.byteMax(byte(entryStateCount - 1))),
			Name:       r.string(),
			Value:      r.bytes(),
			Omitted:    r.bool(),
			StartedAt:  r.int(),
			FinishedAt: r.int(),
			Deadline:   r.int(),
			Child:      ID(r.uint()),
			Revision:   r.uint(),
			Number:     r.uint32(),
			Position:   r.uint32(),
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
		b = appendUint(b, lengthAndAttempt)
		b = appendBytes(b, e.Mailbox)
		b = appendNumbers(b, e.Candidates)
		b = appendUint(b, e.Digest)
		b = appendFlags(b,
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

	b = appendBool(b, t.Inherits != nil)
	if t.Inherits != nil {
		b = t.Inherits.append(b)
	}
	return b
}

// readStepRules decodes the output of appendStepRules. t.Steps must have been read already.
func (t *NewTask) readStepRules(r *reader) {
	for i := range t.Steps {
		e := &t.Steps[i]
		lengthAndAttempt := r.uint()
		e.DetailLen = uint32(lengthAndAttempt)
		e.Attempt = uint32(lengthAndAttempt >> 32)
		e.Mailbox = r.string()
		e.Candidates = r.numbers()
		e.Digest = r.uint()
		r.flags(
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

	if hasInherits := r.bool(); hasInherits {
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
		b = appendFlags(b, e.PlainSleep, e.Supplied)
		b = appendUint(b, e.SaveNumber)
	}
	return b
}

// readStepRepairs decodes the output of appendStepRepairs. t.Steps must have been read already.
func (t *NewTask) readStepRepairs(r *reader) {
	for i := range t.Steps {
		e := &t.Steps[i]
		r.flags(&e.PlainSleep, &e.Supplied)
		e.SaveNumber = r.uint()
	}
}

// usesValueTypes reports whether a new task requires levelValueTypes.
func (t *NewTask) usesValueTypes() bool {
	return slices.ContainsFunc(t.Steps, func(e JournalEntry) bool { return e.TypesLen != 0 })
}

// appendValueTypes encodes the field of a new task's entries that levelValueTypes adds.
func (t *NewTask) appendValueTypes(b []byte) []byte {
	for i := range t.Steps {
		b = appendUint(b, uint64(t.Steps[i].TypesLen))
	}
	return b
}

// readValueTypes decodes the output of appendValueTypes. t.Steps must have been read already.
func (t *NewTask) readValueTypes(r *reader) {
	for i := range t.Steps {
		t.Steps[i].TypesLen = r.uint32()
	}
}
