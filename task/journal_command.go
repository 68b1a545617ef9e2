package task

import "slices"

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
	Cancel   []uint32 // numbers of pending entries to cancel, or of signal entries whose messages return to their mailboxes

	// The remaining fields require LevelStepRules.

	Detail  []byte // of a failed step's error
	Reopen  Reopen
	Confirm []uint32 // numbers of failures that stand from now on
	// ConfirmsFailures says that the worker uses Confirm. Otherwise a write confirms all failures that ended before the lease began.
	ConfirmsFailures bool
	ForgetPrefix     string   // starts a new iteration if Forget removes an entry
	Mailbox          string   // of a signal; empty means its name
	Candidates       []uint32 // of a race
	Keep             bool     // a race does not cancel its losers
	Until            Time     // the end of a sleep, instead of Duration
	Interrupt        bool     // deliver the task's graceful cancellation in place of a step

	// Run and Stopped require LevelRun. From that level, Interrupt also interrupts the entries in Cancel instead of cancelling them.

	Run     bool // the handler sees only the step's final failure; see journal.mayBeCompensating
	Stopped bool // the step was running, so Interrupt applies even if the cancellation has been delivered

	// Attempt is the number of a failed step's attempt, if the step will be retried. It requires LevelStepAttempts.
	Attempt uint32
	// PlainSleep means that a sleep is not a step's backoff, although NamesBackoff accepts it. It requires LevelStepRepairs.
	PlainSleep bool
	// SaveNumber is the number of a checkpoint's save within the handler's run, or 0. Only workers interpret it. It requires
	// LevelStepRepairs.
	SaveNumber uint64
	// DelayRequested means that the failed Attempt has asked for the delay before its retry, so it does not extend the queue's failure
	// streak. It requires LevelFailureStreaks.
	DelayRequested bool
}

// MaxErrorDetail is the size of the detail of a step's error.
const MaxErrorDetail = 16 << 10

// WriteNotes is the part of a write's result that LevelStepRules adds.
type WriteNotes struct {
	Candidates      []JournalEntry // of a decided race
	Iteration       uint32         // of ForgetPrefix
	CancelRequested bool
	AttemptsLeft    uint16 // see Leased.AttemptsLeft
}

// UsesStepRules reports whether the write requires LevelStepRules.
func (w *JournalWrite) UsesStepRules() bool {
	return w.ConfirmsFailures || w.Kind > EntryChild || w.Reopen != ReopenNever || w.Keep || w.Until != 0 || w.Interrupt ||
		w.Run || w.Stopped || w.Attempt != 0 || w.PlainSleep || w.SaveNumber != 0 ||
		len(w.Detail)+len(w.Confirm)+len(w.ForgetPrefix)+len(w.Mailbox)+len(w.Candidates) > 0
}

// Level returns the lowest feature level that has the write's fields, apart from those of its child.
func (w *JournalWrite) Level() uint32 {
	switch {
	case w.Reopen == ReopenAlways:
		return levelStepValues
	case w.DelayRequested:
		return LevelFailureStreaks
	case w.PlainSleep || w.SaveNumber != 0:
		return LevelStepRepairs
	case w.Attempt != 0:
		return LevelStepAttempts
	case w.Run || w.Stopped:
		return LevelRun
	}
	return stepLevel(w.UsesStepRules())
}

func (c *WriteJournal) usesStepRules() bool {
	for i := range c.Writes {
		if c.Writes[i].UsesStepRules() {
			return true
		}
	}
	return false
}

func (c *WriteJournal) level() uint32 {
	level := LevelSteps
	for i := range c.Writes {
		w := &c.Writes[i]
		if level = max(level, w.Level()); w.Child != nil {
			level = max(level, w.Child.level())
		}
	}
	return level
}

func stepLevel(usesRules bool) uint32 {
	if usesRules {
		return LevelStepRules
	}
	return LevelSteps
}

// Signal delivers a named value to a live task: Items[0] = {ID, Code, State}. Code Existing means that the task already has the signal.
// SignalTooLate means that the task's wait for the signal has timed out or was cancelled.
type Signal struct {
	ID               ID // if 0, the task is the holder of UniqueKey in Queue
	Queue, UniqueKey string
	Name             string
	Payload          []byte
	// MessageID and Start each make the signal a message, which joins the mailbox Name. They require LevelStepRules.
	MessageID string
	Start     *NewTask // enqueued in Queue if no task holds UniqueKey
}

// The values of Item.Other in the result of a Signal.
const (
	// SignalQueued means that the task has another signal with the name, and keeps this one for the next wait.
	SignalQueued = 1 + iota
	// SignalStarted means that the command enqueued the task.
	SignalStarted
)

func (c *Signal) isMessage() bool { return c.MessageID != "" || c.Start != nil }

// digest identifies the message, or is 0 if it has no ID.
func (c *Signal) digest() uint64 {
	if c.MessageID == "" {
		return 0
	}
	return digestOf([]byte(c.MessageID))
}

// Rewind removes the entries named Name and all entries that the handler reached later, and retries the task: Items[0] = {ID, Code, State}.
// It keeps received signals that have other names. If it removes the step that recorded the winner of a race (steps.First), it also removes
// the entries that lost the race. It cancels the children whose entries it removes. A running task is refused.
type Rewind struct {
	ID   ID
	Name string
	// Only repeats the named entries and keeps all others. It requires LevelStepRules. A failed child that is live is retried. One that is
	// not must be described by Child, or the code is ResolveAgain.
	Only  bool
	Child EndedChild
}

// EndedChild is the outcome of a child that is not live. The state is None if the proposer did not find it.
type EndedChild struct {
	ID     ID
	State  State
	Result string // not a slice, so that a Rewind is comparable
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

// appendFlags encodes up to eight booleans in one byte.
func appendFlags(b []byte, flags ...bool) []byte {
	var bits byte
	for i, set := range flags {
		bits |= byte(b2i(set)) << i
	}
	return append(b, bits)
}

func (r *reader) flags(flags ...*bool) {
	bits := r.byteMax(byte(1<<len(flags) - 1))
	for i, flag := range flags {
		*flag = bits>>i&1 != 0
	}
}

// minJournalWrite is the smallest encoding of a JournalWrite.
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
	if len(r.b) == 0 {
		return
	}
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

// tagDelayRequested, in the tail of a WriteJournal, is followed by the index of a write that has DelayRequested.
const tagDelayRequested = 1

func (c *WriteJournal) appendTags(b []byte) []byte {
	for i := range c.Writes {
		if c.Writes[i].DelayRequested {
			b = append(b, tagDelayRequested)
			b = appendUint(b, uint64(i))
		}
	}
	return b
}

func (c *WriteJournal) readTag(tag byte, r *reader) {
	if i := r.uint(); tag == tagDelayRequested && i < uint64(len(c.Writes)) {
		c.Writes[i].DelayRequested = true
	} else {
		r.fail()
	}
}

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

func appendNumbers(b []byte, numbers []uint32) []byte {
	b = appendUint(b, uint64(len(numbers)))
	for _, n := range numbers {
		b = appendUint(b, uint64(n))
	}
	return b
}

func (r *reader) numbers() (numbers []uint32) {
	for range r.count() {
		numbers = append(numbers, r.uint32())
	}
	return numbers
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

// minEntry is the smallest encoding of a JournalEntry.
const minEntry = 12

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

func (e *JournalEntry) usesStepRules() bool {
	return e.Kind > EntryChild || e.DetailLen != 0 || e.Attempt != 0 || e.Mailbox != "" || len(e.Candidates) > 0 || e.Digest != 0 ||
		e.Provisional || e.ByOperator || e.Reopened || e.Confirmed || e.Interrupted || e.Keep || e.Starts || e.Run
}

// appendStepRules encodes the fields of a new task and of its entries that LevelStepRules adds.
func (t *NewTask) appendStepRules(b []byte) []byte {
	for i := range t.Steps {
		e := &t.Steps[i]
		failure := uint64(e.DetailLen)
		failure |= uint64(e.Attempt) << 32 // 0 below LevelStepAttempts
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
	return slices.ContainsFunc(t.Steps, func(e JournalEntry) bool { return e.PlainSleep || e.Supplied || e.SaveNumber != 0 })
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

func (t *NewTask) readStepRepairs(r *reader) {
	for i := range t.Steps {
		e := &t.Steps[i]
		r.flags(&e.PlainSleep, &e.Supplied)
		e.SaveNumber = r.uint()
	}
}
