package task

import "slices"

// This file encodes durable steps for the Raft log: the commands of journal_command.go, which also
// defines the terms, and the journal with which a rerun or imported task starts (NewTask.Steps).
// The stored form of a journal is different; see journal.go.
//
// Released encodings never change, so the fields that a later feature level (level.go) added to the
// elements of a list are not stored in those elements. They follow the list in a section of their
// own, which is omitted if no element needs it. A WriteJournal consists of:
//
//	count       the number of writes
//	base        for each write, the fields from ID to Cancel
//	step rules  for each write, the fields from Detail to SaveNumber; present if bytes remain
//	tail        a tagged field for each write that has DelayRequested; see tail.go
//
// NewTask.Steps has three sections, each with a presence bit in the task (encode_task.go). They are
// written by appendEntries, appendStepRules and appendStepRepairs.

func (c *WriteJournal) encode(b []byte) []byte {
	b = appendUint(b, uint64(len(c.Writes)))
	for i := range c.Writes {
		w := &c.Writes[i]
		b = appendUint(b, uint64(w.ID))
		b = appendUint(b, w.Token)
		b = append(b, byte(w.Kind))
		b = appendBytes(b, w.Name)
		b = appendBytes(b, w.Value)
		b = appendBool(b, w.Failed)
		b = appendInt(b, w.Duration)
		b = appendUint(b, w.Revision)
		b = appendNumbers(b, w.Forget)
		b = appendNumbers(b, w.Cancel)
		b = appendBool(b, w.Child != nil)
		if w.Child != nil {
			b = w.Child.append(b)
		}
	}
	if !c.usesStepRules() {
		return b
	}
	return c.appendStepRules(b)
}

// appendStepRules encodes the second section of the command. Attempt and SaveNumber are newer than
// the section, so each is written only if it is set, as a flag announces.
func (c *WriteJournal) appendStepRules(b []byte) []byte {
	for i := range c.Writes {
		w := &c.Writes[i]
		b = appendBytes(b, w.Detail)
		b = append(b, byte(w.Reopen))
		b = appendNumbers(b, w.Confirm)
		b = appendNumbers(b, w.Candidates)
		b = appendBytes(b, w.ForgetPrefix)
		b = appendBytes(b, w.Mailbox)
		b = appendInt(b, w.Until)
		b = appendFlags(b,
			w.ConfirmsFailures,
			w.Keep,
			w.Interrupt,
			w.Run,
			w.Stopped,
			w.Attempt != 0,
			w.PlainSleep,
			w.SaveNumber != 0,
		)
		if w.Attempt != 0 {
			b = appendUint(b, uint64(w.Attempt))
		}
		if w.SaveNumber != 0 {
			b = appendUint(b, w.SaveNumber)
		}
	}
	return b
}

// minJournalWrite is the smallest encoding of a JournalWrite: one byte for each of its base fields.
// It bounds the allocation that a corrupt count can cause.
const minJournalWrite = 11

func (c *WriteJournal) decode(r *reader) {
	c.Writes = make([]JournalWrite, r.countOf(minJournalWrite))
	for i := range c.Writes {
		w := &c.Writes[i]
		w.ID = ID(r.uint())
		w.Token = r.uint()
		w.Kind = EntryKind(r.byteMax(byte(entryKindCount - 1)))
		w.Name = r.string()
		w.Value = r.bytes()
		w.Failed = r.bool()
		w.Duration = r.int()
		w.Revision = r.uint()
		w.Forget = r.numbers()
		w.Cancel = r.numbers()
		if r.bool() {
			w.Child = new(NewTask)
			w.Child.read(r)
		}
	}
	if len(r.b) > 0 {
		c.readStepRules(r)
	}
}

// readStepRules decodes the output of appendStepRules into the writes that decode has read.
func (c *WriteJournal) readStepRules(r *reader) {
	for i := range c.Writes {
		w := &c.Writes[i]
		w.Detail = r.bytes()
		w.Reopen = Reopen(r.byteMax(byte(ReopenAlways)))
		w.Confirm = r.numbers()
		w.Candidates = r.numbers()
		w.ForgetPrefix = r.string()
		w.Mailbox = r.string()
		w.Until = r.int()
		var hasAttempt, hasSaveNumber bool
		r.flags(
			&w.ConfirmsFailures,
			&w.Keep,
			&w.Interrupt,
			&w.Run,
			&w.Stopped,
			&hasAttempt,
			&w.PlainSleep,
			&hasSaveNumber,
		)
		if hasAttempt {
			w.Attempt = r.uint32()
		}
		if hasSaveNumber {
			w.SaveNumber = r.uint()
		}
	}
}

// tagDelayRequested, in the tail of a WriteJournal, is followed by the index of a write that has
// DelayRequested.
const tagDelayRequested = 1

// appendTags implements tailed.
func (c *WriteJournal) appendTags(b []byte) []byte {
	for i := range c.Writes {
		if c.Writes[i].DelayRequested {
			b = append(b, tagDelayRequested)
			b = appendUint(b, uint64(i))
		}
	}
	return b
}

// readTag implements tailed.
func (c *WriteJournal) readTag(tag byte, r *reader) {
	i := r.uint()
	if tag != tagDelayRequested || i >= uint64(len(c.Writes)) {
		r.fail()
		return
	}
	c.Writes[i].DelayRequested = true
}

// encode ends a plain signal after Payload. A message continues with MessageID, even if that is
// empty, and then Start if it is set.
func (c *Signal) encode(b []byte) []byte {
	b = appendUint(b, uint64(c.ID))
	b = appendBytes(b, c.Queue)
	b = appendBytes(b, c.UniqueKey)
	b = appendBytes(b, c.Name)
	b = appendBytes(b, c.Payload)
	if !c.isMessage() {
		return b
	}
	b = appendBytes(b, c.MessageID)
	if c.Start != nil {
		b = c.Start.append(b)
	}
	return b
}

func (c *Signal) decode(r *reader) {
	c.ID = ID(r.uint())
	c.Queue = r.string()
	c.UniqueKey = r.string()
	c.Name = r.string()
	c.Payload = r.bytes()
	if len(r.b) > 0 {
		c.MessageID = r.string()
	}
	if len(r.b) > 0 {
		c.Start = new(NewTask)
		c.Start.read(r)
	}
}

// encode writes no byte for Only. Child follows exactly if Only is set, even if Child is zero.
func (c *Rewind) encode(b []byte) []byte {
	b = appendUint(b, uint64(c.ID))
	b = appendBytes(b, c.Name)
	if !c.Only {
		return b
	}
	b = appendUint(b, uint64(c.Child.ID))
	b = append(b, byte(c.Child.State))
	return appendBytes(b, c.Child.Result)
}

func (c *Rewind) decode(r *reader) {
	c.ID = ID(r.uint())
	c.Name = r.string()
	c.Only = len(r.b) > 0
	if c.Only {
		c.Child = EndedChild{
			ID:     ID(r.uint()),
			State:  State(r.byteMax(byte(stateCount - 1))),
			Result: r.string(),
		}
	}
}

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
	return e.Kind > EntryChild || // a race or a message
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
		failure := uint64(e.DetailLen)
		failure |= uint64(e.Attempt) << 32
		b = appendUint(b, failure)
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
		failure := r.uint()
		e.DetailLen = uint32(failure)
		e.Attempt = uint32(failure >> 32)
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
	if r.bool() {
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

// appendFlags encodes up to eight booleans in one byte, the first in the lowest bit.
func appendFlags(b []byte, flags ...bool) []byte {
	var bits byte
	for i, set := range flags {
		bits |= byte(b2i(set)) << i
	}
	return append(b, bits)
}

// flags decodes the output of appendFlags. It fails if a bit beyond the given flags is set.
func (r *reader) flags(flags ...*bool) {
	bits := r.byteMax(byte(1<<len(flags) - 1))
	for i, flag := range flags {
		*flag = bits>>i&1 != 0
	}
}

// appendNumbers encodes a list of entry numbers.
func appendNumbers(b []byte, numbers []uint32) []byte {
	b = appendUint(b, uint64(len(numbers)))
	for _, n := range numbers {
		b = appendUint(b, uint64(n))
	}
	return b
}

// numbers decodes the output of appendNumbers.
func (r *reader) numbers() (numbers []uint32) {
	for range r.count() {
		numbers = append(numbers, r.uint32())
	}
	return numbers
}
