package task

import "slices"

// CompleteStep records a result in place of a step's failure, so that the task continues without
// running the step: Items[0] = {ID, Code, State}. It requires LevelStepRepairs.
//
// The step must wait for its retry, or have a final failure that the handler has not acted on. A
// running task is refused, because its worker may be running the step. A dead letter is retried,
// unless another step could still be completed, which the retry would run.
type CompleteStep struct {
	ID     ID
	Name   string
	Result []byte
}

func (c *CompleteStep) encode(b []byte) []byte {
	b = appendUint(b, uint64(c.ID))
	b = appendBytes(b, c.Name)
	return appendBytes(b, c.Result)
}

func (c *CompleteStep) decode(r *reader) {
	c.ID = ID(r.uint())
	c.Name = r.string()
	c.Result = r.bytes()
}

func (*CompleteStep) opcode() opcode    { return opCompleteStep }
func (*CompleteStep) level() uint32     { return LevelStepRepairs }
func (*CompleteStep) creates() creation { return creation{} }

func (c *CompleteStep) needs(w *needWalk) {
	w.yieldChange(&Correct{ID: c.ID, Retry: true})
	w.yieldJournalEntry(c.ID, QuotaUse{PayloadBytes: uint64(len(c.Result))})
}

func (c *CompleteStep) apply(m *Machine) Result {
	return m.applyToTasks([]ID{c.ID}, None, func(s slot, r *record) Code {
		switch {
		case m.level < LevelStepRepairs || !validEntry(c.Name, c.Result):
			return Invalid
		case r.state == Running:
			return WrongState
		case m.sweep(s, r):
			return NotLive
		}
		replaced, code := m.admitResult(m.journalOf(r), c)
		if code != OK {
			return code
		}
		if m.isSuspended(r) { // an awaited entry cannot be removed
			m.toPending(s, r)
		}
		m.touch(s, r)
		m.supplyResult(r, c, replaced)
		if r.state != DeadLetter {
			m.noteProgress(s, r, EntryStep)
		}
		if r.state == Blocked || (r.state == DeadLetter && len(m.journalOf(r).completable()) > 0) {
			return OK
		}
		return m.retry(s, r)
	})
}

// admitResult returns the numbers of the entries that a supplied result replaces, or the reason for
// refusing it.
func (m *Machine) admitResult(j journal, c *CompleteStep) (replaced []uint32, code Code) {
	_, step := j.findByName(EntryStep, c.Name)
	switch {
	case step == nil:
		return nil, NoSuchStep
	case step.state() != EntryFailed:
		return nil, StepNotFailing
	case !containsSorted(j.completable(), step.number()):
		return nil, FailureHandled
	}
	usage := j.usage()
	for _, e := range []entry{step, j.backoffOf(c.Name)} {
		if e != nil {
			usage.remove(e)
			replaced = append(replaced, e.number())
		}
	}
	if !usage.fitsEntry(&m.bounds, c.Name, c.Result) {
		return nil, JournalFull
	}
	return replaced, OK
}

// completable returns the sorted numbers of the failed steps on whose failures no recorded work can
// depend. A worker confirms a failure written with JournalWrite.Run before it continues. For any
// other final failure, only the absence of later entries proves that.
func (j journal) completable() []uint32 {
	retrying := j.stepNamesWithBackoff()
	numbers := j.unmarkedFailures()
	for _, r := range j.stepRetries() {
		numbers = append(numbers, r.step.number())
	}
	return union(numbers, j.numbers(func(e entry) bool {
		return e.kind() == EntryStep && j.provisional(e) && !retrying[string(e.name())] &&
			(e.failedInRun() || e.number() >= j.get(journalFurthest))
	}))
}

// supplyResult changes the journal as the step's success would: the result gets a new number, and
// keeps the failure's position.
func (m *Machine) supplyResult(r *record, c *CompleteStep, replaced []uint32) {
	_, failure := m.journalOf(r).findByName(EntryStep, c.Name)
	position := failure.position()
	m.removeEntries(r, func(e entry) bool { return slices.Contains(replaced, e.number()) })
	j, offset := m.appendEntry(r, EntryStep, c.Name, m.now, 0, nil)
	e := m.setEntry(r, j, offset, EntryDone, m.now, c.Result).at(offset)
	e.setPosition(position)
	e.setMark(markSupplied)
}
