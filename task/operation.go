package task

import (
	"maps"
	"math"
	"slices"
	"strings"
)

// operations holds all bulk operations.
type operations struct {
	all        map[ID]*operation
	unfinished int
	newest     ID // last operation started; after loading, the newest one that is retained
	hashes     hashSum
}

// operation is the machine's record of a bulk operation.
type operation struct {
	Operation
	hashPart
	dirty bool
}

func newOperations() operations { return operations{all: map[ID]*operation{}} }

// touchOperation marks an operation for saving and rehashing. It must accompany every change to an
// operation.
func (m *Machine) touchOperation(o *operation) {
	m.operations.hashes.changed(o)
	if !o.dirty {
		o.dirty = true
		m.dirty.markID(KindOperation, uint64(o.ID))
	}
}

func (o *operation) hashNow(m *Machine) uint64 {
	m.scratch = o.append(m.scratch[:0])
	return hashOf(uint64(o.ID), m.scratch)
}

// check returns Invalid for an inconsistent plan.
func (p *OperationPlan) check(level uint32) Code {
	covered := p.Action.CoversAt(level)
	for _, s := range p.States {
		if !slices.Contains(covered, s) || s.Finished() != p.Finished() {
			return Invalid
		}
	}
	if len(p.States) == 0 || p.CanaryWait < 0 || p.CanaryFailures > 1000 || p.CanaryWait > 0 && p.Action != OperationRetry {
		return Invalid
	}
	if p.KeepDependencies && p.Action != OperationRetry {
		return Invalid
	}
	return OK
}

func (*StartOperation) opcode() opcode    { return opStartOperation }
func (c *StartOperation) level() uint32   { return max(c.Plan.level(), teamLevel(c.Team)) }
func (*StartOperation) creates() creation { return creation{otherIDs: 1} }
func (*StartOperation) needs(*needWalk)   {}

func (c *StartOperation) apply(m *Machine) Result {
	if code := c.Plan.check(m.level); code != OK {
		return Result{Code: code}
	}
	if !m.admitsOperation(c.Team) {
		return Result{Code: TooManyOperations}
	}
	o := &operation{Operation: Operation{ID: m.nextID, OperationPlan: c.Plan.clone(), Stage: stageAll}}
	m.nextID++
	o.StartedAt = m.now
	o.UpdatedAt = m.now
	o.NextAt = m.now
	if o.CanaryWait > 0 {
		o.Stage = stageOne
	}
	if m.level >= levelOperationOrder && o.Action != OperationRetry && !o.Finished() {
		o.Cursor = OperationCursor{A: uint64(o.ID), B: cursorBackwards}
	}
	m.operations.all[o.ID] = o
	m.operations.unfinished++
	m.operations.newest = o.ID
	m.touchOperation(o)
	return Result{Items: []Item{{ID: o.ID}}}
}

// clone returns a copy that does not alias the log entry.
func (p OperationPlan) clone() OperationPlan {
	p.Queue = strings.Clone(p.Queue)
	p.Kind = strings.Clone(p.Kind)
	p.Filter = strings.Clone(p.Filter)
	p.Name = strings.Clone(p.Name)
	p.States = slices.Clone(p.States)
	return p
}

func (*StepOperation) opcode() opcode    { return opStepOperation }
func (*StepOperation) level() uint32     { return LevelFeatures }
func (*StepOperation) creates() creation { return creation{} }

func (c *StepOperation) needs(w *needWalk) {
	if o := w.m.operations.all[c.ID]; o != nil && o.Action == OperationRetry {
		for i := range c.Tasks {
			w.change(&Correct{ID: c.Tasks[i].ID, Retry: true})
		}
	}
}

func (c *StepOperation) apply(m *Machine) Result {
	o := m.operations.all[c.ID]
	switch {
	case o == nil:
		return Result{Code: NoSuchOperation}
	case m.suspended(), o.State.Ended() || o.Cursor != c.From:
		return Result{Code: WrongState}
	case o.State == OperationWaiting:
		return m.evaluateCanary(o)
	case len(c.Tasks) > o.StageLeft() || len(c.Failed) > MaxOperationStep:
		return Result{Code: Invalid}
	}
	m.touchOperation(o)
	o.Cursor, o.UpdatedAt = c.To, m.now
	o.Visited += c.Visited
	o.Matched += uint64(len(c.Failed) + len(c.Tasks))
	for _, id := range c.Failed {
		o.fail(OperationError{ID: id, Code: Invalid})
	}
	for i := range c.Tasks {
		m.operate(o, &c.Tasks[i])
	}
	o.NextAt = m.now
	if o.Rate > 0 {
		o.NextAt = after(m.now, int64(len(c.Tasks))*second/int64(o.Rate))
	}
	switch limit := o.StageLimit(); {
	case c.End:
		m.endOperation(o, OperationDone)
	case limit > 0 && len(o.Canary) >= limit:
		o.State, o.NextAt = OperationWaiting, after(m.now, o.CanaryWait)
	}
	return Result{}
}

// operate applies the operation to one task and counts the result.
func (m *Machine) operate(o *operation, t *OperationTask) {
	if o.KeepDependencies && t.State == DeadLetter && m.hasFailedParent(t.ID) {
		o.DependencyFailed++
		return
	}
	switch code := m.operateOn(o, t); code {
	case OK:
		o.Changed++
		if o.Stage != stageAll {
			o.Canary = append(o.Canary, t.ID)
			// Only a bulk retry has a canary, and a retried task stays live.
			o.CanarySetbacks = append(o.CanarySetbacks, m.setbacks(m.tasks.at(m.index.get(t.ID))))
		}
	case NotLive:
		o.Skipped++
	default:
		o.fail(OperationError{ID: t.ID, Code: code, State: t.State})
	}
}

func (o *operation) fail(e OperationError) {
	o.Failed++
	if len(o.Errors) < maxOperationErrors {
		o.Errors = append(o.Errors, e)
	}
}

// operateOn applies the operation's action to one task. It returns NotLive if the task is no longer
// in the state in which it matched, and Invalid if the task is newer than the operation or the plan
// does not cover its state.
func (m *Machine) operateOn(o *operation, t *OperationTask) Code {
	if t.ID >= o.ID || !slices.Contains(o.States, t.State) {
		return Invalid
	}
	if t.State.Finished() {
		return (&DeleteFinished{Refs: []FinishedRef{{ID: t.ID, Queue: t.Queue, Sequence: t.Sequence}}}).apply(m).Items[0].Code
	}
	s := m.index.get(t.ID)
	if s == 0 || m.tasks.at(s).state != t.State {
		return NotLive
	}
	r := m.tasks.at(s)
	switch o.Action {
	case OperationCancel:
		return m.cancel(s, r)
	case OperationRetry:
		if m.parentFailedAgain(r, o.StartedAt) {
			m.markDependencyFailed(s, r)
			return DependencyFailed
		}
		return m.retryNow(s, r)
	case OperationDelete:
		return m.delete(s, r, t.State)
	}
	return Invalid
}

// parentFailedAgain reports whether a dead letter requires the success of a parent that has died
// since the bulk retry began. The operation retries parents first, so such a parent has failed
// again.
func (m *Machine) parentFailedAgain(r *record, since Time) bool {
	return r.state == DeadLetter && m.level >= levelOperationOrder && slices.ContainsFunc(m.coldOf(r).parents, func(e Edge) bool {
		s := m.index.get(e.Parent)
		return s != 0 && e.When == OnSuccess && m.tasks.at(s).state == DeadLetter && m.tasks.extra(m.tasks.at(s)).at >= since
	})
}

// markDependencyFailed updates the reason and time of death of a dead letter that is not retried,
// so that its own dependents are not retried either.
func (m *Machine) markDependencyFailed(s slot, r *record) {
	m.touch(s, r)
	x := m.tasks.extend(r)
	x.at, x.reason = m.now, ReasonDependency
}

// evaluateCanary ends a canary stage once each of the stage's tasks has ended or failed again, or
// the canary wait has elapsed. It stops the operation if too many of those tasks failed.
func (m *Machine) evaluateCanary(o *operation) Result {
	known, failed := m.canary(&o.Operation)
	if known < len(o.Canary) && m.now < o.NextAt {
		return Result{Code: WrongState}
	}
	m.touchOperation(o)
	o.UpdatedAt, o.NextAt = m.now, m.now
	o.CanaryTasks, o.CanaryFailed = uint32(len(o.Canary)), uint32(failed)
	if failed*1000 > len(o.Canary)*int(o.CanaryFailures) {
		m.endOperation(o, OperationStopped)
		return Result{}
	}
	o.State = OperationRunning
	o.Canary = nil
	o.CanarySetbacks = nil
	o.Stage++
	return Result{}
}

// setbacks returns the sum of a task's failures and worker deaths.
func (m *Machine) setbacks(r *record) uint32 {
	x := m.tasks.extra(r)
	return uint32(x.failures) + uint32(x.deaths)
}

// These values replace the setbacks of a canary task with a journal. Its own setbacks cannot show
// that it has failed again: they omit the failures of steps, and progress resets them.
const (
	// canaryAttemptFailed: the task or one of its steps has failed an attempt. Like any task, it
	// still passes if it completes.
	canaryAttemptFailed = math.MaxUint32 - 1
	// canaryStepFailed: a step has failed its last attempt. The task has failed even if its handler
	// compensates and completes.
	canaryStepFailed = math.MaxUint32
)

// failCanary records a failure of a task with a journal in the operations whose canary it is.
func (m *Machine) failCanary(r *record, how uint32) {
	if m.operations.unfinished == 0 || r.flags&flagJournal == 0 || m.level < LevelStepRepairs {
		return
	}
	for _, o := range m.operations.all { // the order has no effect
		if i := slices.Index(o.Canary, r.id); i >= 0 && o.CanarySetbacks[i] < how {
			m.touchOperation(o)
			o.CanarySetbacks[i] = how
		}
	}
}

// canary counts the canary tasks whose result is known, and how many of them failed again. A task
// failed again if it is a dead letter, is still live and has had another failure or worker death,
// or has a step whose failure is final. Any other task counts as a success once it has left memory,
// or sleeps beyond the canary wait.
func (m *Machine) canary(o *Operation) (known, failed int) {
	for i, id := range o.Canary {
		s, before := m.index.get(id), o.CanarySetbacks[i]
		switch {
		case before == canaryStepFailed || s != 0 && m.failedAgain(m.tasks.at(s), before):
			known++
			failed++
		case s == 0 || m.sleepsBeyond(m.tasks.at(s), o.NextAt):
			known++
		}
	}
	return known, failed
}

func (m *Machine) failedAgain(r *record, setbacks uint32) bool {
	return r.state == DeadLetter || setbacks == canaryAttemptFailed || m.setbacks(r) > setbacks
}

// sleepsBeyond reports whether a task only sleeps, and until after the given time.
func (m *Machine) sleepsBeyond(r *record, t Time) bool {
	x := m.tasks.extra(r)
	return m.level >= LevelStepRepairs && x.reason == ReasonSleeping && x.at > t
}

func (*AbortOperation) opcode() opcode    { return opAbortOperation }
func (*AbortOperation) level() uint32     { return LevelFeatures }
func (*AbortOperation) creates() creation { return creation{} }
func (*AbortOperation) needs(*needWalk)   {}

func (c *AbortOperation) apply(m *Machine) Result {
	o := m.operations.all[c.ID]
	switch {
	case o == nil:
		return Result{Code: NoSuchOperation}
	case o.State.Ended():
		return Result{Code: WrongState}
	case c.Why != "":
		o.Why = strings.Clone(cut(c.Why, maxOperationWhy))
		m.endOperation(o, OperationStopped)
	default:
		m.endOperation(o, OperationAborted)
	}
	return Result{}
}

// endOperation ends an operation. Its record is kept for operationKept.
func (m *Machine) endOperation(o *operation, as OperationState) {
	m.touchOperation(o)
	o.State = as
	o.Canary = nil
	o.CanarySetbacks = nil
	o.NextAt = 0
	o.UpdatedAt, o.EndedAt = m.now, m.now
	x := &m.operations
	x.unfinished--
	if len(x.all)-x.unfinished > maxEndedOperations {
		m.dropOperation(x.oldestEnded())
	}
	m.armOperationRemoval(o)
}

// oldestEnded returns the operation that ended first.
func (x *operations) oldestEnded() *operation {
	var oldest *operation
	for _, id := range slices.Sorted(maps.Keys(x.all)) {
		if o := x.all[id]; o.State.Ended() && (oldest == nil || o.EndedAt < oldest.EndedAt) {
			oldest = o
		}
	}
	return oldest
}

func (m *Machine) armOperationRemoval(o *operation) {
	m.alarms.push(alarm{at: after(o.EndedAt, operationKept), kind: alarmOperation, id: uint64(o.ID)})
}

func (m *Machine) dropOperation(o *operation) {
	m.operations.hashes.drop(o)
	delete(m.operations.all, o.ID)
	m.dirty.markID(KindOperation, uint64(o.ID))
}

// operationAlarm drops an operation whose retention has ended, and reports whether it did.
func (m *Machine) operationAlarm(id ID) bool {
	o := m.operations.all[id]
	if o == nil {
		return false
	}
	m.dropOperation(o)
	return true
}

// view copies an operation.
func (o *operation) view() Operation {
	v := o.Operation
	v.States, v.Errors = slices.Clone(o.States), slices.Clone(o.Errors)
	v.Canary, v.CanarySetbacks = slices.Clone(o.Canary), slices.Clone(o.CanarySetbacks)
	return v
}

// Operation returns a bulk operation, or false if it does not exist or is no longer kept.
func (m *Machine) Operation(id ID) (Operation, bool) {
	o := m.operations.all[id]
	if o == nil {
		return Operation{}, false
	}
	return o.view(), true
}

// Operations returns up to limit operations with IDs less than before, newest first. If before is
// 0, it starts at the newest.
func (m *Machine) Operations(before ID, limit int) []Operation {
	ids := slices.Sorted(maps.Keys(m.operations.all))
	var out []Operation
	for i := len(ids) - 1; i >= 0 && len(out) < limit; i-- {
		if before == 0 || ids[i] < before {
			out = append(out, m.operations.all[ids[i]].view())
		}
	}
	return out
}

// UnfinishedOperations returns the operations that have not ended, oldest first.
func (m *Machine) UnfinishedOperations() []Operation {
	if m.operations.unfinished == 0 {
		return nil
	}
	var out []Operation
	for _, id := range slices.Sorted(maps.Keys(m.operations.all)) {
		if o := m.operations.all[id]; !o.State.Ended() {
			out = append(out, o.view())
		}
	}
	return out
}

// NewestOperation returns the ID of the last operation that was started, or 0 if none is known.
func (m *Machine) NewestOperation() ID { return m.operations.newest }

// CanaryOf returns how many of an operation's canary tasks have a known result, and how many of
// them failed again.
func (m *Machine) CanaryOf(o *Operation) (known, failed int) { return m.canary(o) }

// taggedOperation is the version of an operation record that ends with a tail.
const taggedOperation = 2

// tagDependencyFailed marks an operation with KeepDependencies. Its value is DependencyFailed.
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
		version = taggedOperation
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

func (o *operation) totals() []*uint64 {
	return []*uint64{&o.Visited, &o.Matched, &o.Changed, &o.Skipped, &o.Failed}
}

func readOperation(id ID, b []byte) (*operation, error) {
	r := reader{b: b}
	version := r.byte()
	if version != recordVersion && version != taggedOperation {
		return nil, errCorrupt
	}
	o := &operation{Operation: Operation{ID: id}}
	o.State = OperationState(r.byteMax(byte(operationStateCount - 1)))
	o.Stage = r.byteMax(stageAll)
	o.OperationPlan.read(&r)
	o.OperationPlan = o.clone()
	o.Cursor = r.operationCursor()
	for _, n := range o.totals() {
		*n = r.uint()
	}
	o.Canary = slices.Clone(r.ids())
	for range o.Canary {
		o.CanarySetbacks = append(o.CanarySetbacks, r.uint32())
	}
	o.CanaryTasks = r.uint32()
	o.CanaryFailed = r.uint32()
	for range r.uintMax(maxOperationErrors) {
		o.Errors = append(o.Errors, OperationError{
			ID:    ID(r.uint()),
			Code:  Code(r.byteMax(byte(codeCount - 1))),
			State: State(r.byteMax(byte(stateCount - 1))),
		})
	}
	o.Why = strings.Clone(r.string())
	o.StartedAt = r.int()
	o.UpdatedAt = r.int()
	o.EndedAt = r.int()
	o.NextAt = r.int()
	if version == taggedOperation {
		r.tail(o)
	}
	if r.bad || o.check(SupportedLevel) != OK || o.Stage < stageOne {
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
