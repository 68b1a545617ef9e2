package task

import "math"

// WriteJournal changes the journals of running tasks. Items[i] = {ID, Code, State}, and Written[i] is the entry as it is after the write.
// Code Existing means that the entry was already there. Every write is idempotent.
type WriteJournal struct{ Writes []JournalWrite }

// JournalWrite creates an entry unless one with the same kind and name exists. Only a checkpoint is overwritten. A refused write changes
// nothing.
type JournalWrite struct {
	ID    ID
	Token uint64
	Kind  EntryKind // NoEntry if the write only forgets or cancels
	Name  string
	Value []byte // of a step or checkpoint
	// Failed records a step as failed. Value is the error text.
	Failed bool
	// Duration is how long a step ran, how long to sleep, or the timeout of a wait. A wait with the duration 0 has no timeout.
	Duration Duration
	// Revision makes a checkpoint write conditional: it is ignored unless the stored revision is lower. 0 always overwrites.
	Revision uint64
	Child    *NewTask
	Forget   []uint32 // numbers of entries to remove
	Cancel   []uint32 // numbers of pending entries to cancel
}

// Signal delivers a named value to a live task: Items[0] = {ID, Code, State}. Code Existing means that the task already has the signal.
// SignalTooLate means that the task's wait for the signal has timed out or was cancelled.
type Signal struct {
	ID               ID // if 0, the task is the holder of UniqueKey in Queue
	Queue, UniqueKey string
	Name             string
	Payload          []byte
}

// Rewind removes the entries named Name and all entries that the handler reached later, and retries the task: Items[0] = {ID, Code, State}.
// It keeps received signals that have other names. If it removes the step that recorded the winner of a race (steps.First), it also removes
// the entries that lost the race. It cancels the children whose entries it removes. A running task is refused.
type Rewind struct {
	ID   ID
	Name string
}

// HasChildren reports whether the command may create tasks.
func (c *WriteJournal) HasChildren() bool {
	for i := range c.Writes {
		if c.Writes[i].Child != nil {
			return true
		}
	}
	return false
}

func (c *WriteJournal) encode(b []byte) []byte {
	b = appendUint(b, uint64(len(c.Writes)))
	for i := range c.Writes {
		w := &c.Writes[i]
		b = append(appendUint(appendUint(b, uint64(w.ID)), w.Token), byte(w.Kind))
		b = appendBool(appendBytes(appendBytes(b, w.Name), w.Value), w.Failed)
		b = appendUint(appendInt(b, w.Duration), w.Revision)
		b = appendBool(appendNumbers(appendNumbers(b, w.Forget), w.Cancel), w.Child != nil)
		if w.Child != nil {
			b = w.Child.append(b)
		}
	}
	return b
}

// minJournalWrite is the smallest encoding of a JournalWrite.
const minJournalWrite = 11

func (c *WriteJournal) decode(r *reader) {
	c.Writes = make([]JournalWrite, r.uintMax(uint64(len(r.b)/minJournalWrite)))
	for i := range c.Writes {
		w := &c.Writes[i]
		w.ID, w.Token, w.Kind = ID(r.uint()), r.uint(), EntryKind(r.byteMax(byte(entryKindCount-1)))
		w.Name, w.Value, w.Failed = r.string(), r.bytes(), r.bool()
		w.Duration, w.Revision = r.int(), r.uint()
		w.Forget, w.Cancel = r.numbers(), r.numbers()
		if r.bool() {
			w.Child = new(NewTask)
			w.Child.read(r)
		}
	}
}

func (c *Signal) encode(b []byte) []byte {
	b = appendBytes(appendBytes(appendUint(b, uint64(c.ID)), c.Queue), c.UniqueKey)
	return appendBytes(appendBytes(b, c.Name), c.Payload)
}

func (c *Signal) decode(r *reader) {
	c.ID, c.Queue, c.UniqueKey = ID(r.uint()), r.string(), r.string()
	c.Name, c.Payload = r.string(), r.bytes()
}

func (c *Rewind) encode(b []byte) []byte { return appendBytes(appendUint(b, uint64(c.ID)), c.Name) }
func (c *Rewind) decode(r *reader)       { c.ID, c.Name = ID(r.uint()), r.string() }

func appendNumbers(b []byte, numbers []uint32) []byte {
	b = appendUint(b, uint64(len(numbers)))
	for _, n := range numbers {
		b = appendUint(b, uint64(n))
	}
	return b
}

func (r *reader) numbers() (numbers []uint32) {
	for range r.count() {
		numbers = append(numbers, uint32(r.uintMax(math.MaxUint32)))
	}
	return numbers
}

// appendEntries encodes the initial journal of a NewTask.
func appendEntries(b []byte, entries []JournalEntry) []byte {
	b = appendUint(b, uint64(len(entries)))
	for i := range entries {
		e := &entries[i]
		b = appendBytes(appendBytes(append(b, byte(e.Kind), byte(e.State)), e.Name), e.Value)
		b = appendInt(appendInt(appendInt(appendBool(b, e.Omitted), e.StartedAt), e.FinishedAt), e.Deadline)
		b = appendUint(appendUint(b, uint64(e.Child)), e.Revision)
		b = appendUint(appendUint(b, uint64(e.Number)), uint64(e.Position))
	}
	return b
}

// minEntry is the smallest encoding of a JournalEntry.
const minEntry = 12

func (r *reader) entries() (entries []JournalEntry) {
	for range r.uintMax(uint64(len(r.b) / minEntry)) {
		entries = append(entries, JournalEntry{
			Kind: EntryKind(r.byteMax(byte(entryKindCount - 1))), State: EntryState(r.byteMax(byte(entryStateCount - 1))),
			Name: r.string(), Value: r.bytes(), Omitted: r.bool(), StartedAt: r.int(), FinishedAt: r.int(), Deadline: r.int(),
			Child: ID(r.uint()), Revision: r.uint(),
			Number: uint32(r.uintMax(math.MaxUint32)), Position: uint32(r.uintMax(math.MaxUint32)),
		})
	}
	return entries
}
