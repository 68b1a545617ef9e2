package task

import (
	"slices"
	"strings"
)

// cold holds the fields that most tasks lack or that are rarely needed. They are stored encoded in the arena.
type cold struct {
	uniqueKey    string
	uniqueWindow Duration
	fairKey      string
	labels       []Label
	trace        string
	backoff      Backoff
	waits        []ID // parents that it still waits for
	retryOf      ID
	errors       []AttemptError // oldest first
	progress     ProgressNote
	singleton    string
	require      []Label
	sticky       string
	tick         tickRef // the schedule tick that created it
	parents      []Edge  // all its dependencies
	onFailure    ParentFailure
	workflow     ID
	ref          string // its name in the workflow
	batch        ID
	callbackOf   ID // the batch that enqueued it
	callback     CallbackKind
	origin       string // queue that a dead letter came from, if it was moved to a dead letter queue
	rank         ID     // see Machine.rank; 0 means its ID
	blockedRank  ID     // rank at which a retry blocked it again, or 0; see Machine.waitsSince
	joined       []ID   // the batches that count it besides its own
	ordered      bool   // it runs in enqueue order within its singleton key
	spawner      ID     // the task whose child it is
	steps        []byte // an encoded stepState, or nil
	journal      journal
	handler      FailureHandler
	failure      *FailedTask // nil unless it is a failure task

	interruptions []Interruption // oldest first
	delayed       attemptDelay
	lostLeases    uint16
	unreached     Unreached
	streak        streakRef
	outside       bool // see MarkOutside
}

// tickRef identifies a tick of a schedule.
type tickRef struct {
	schedule string // empty if there is no tick
	nominal  Time
	backfill bool // requires levelMixedStreaks
}

// isRun reports whether the task belongs to a schedule's run. A backfill is not a run.
func (t tickRef) isRun() bool { return t.schedule != "" && !t.backfill }

const (
	// maxErrors is how many attempts' errors are kept.
	maxErrors = 10
	// maxErrorText is how much of an error's text is kept, in bytes.
	maxErrorText = 4 << 10
	// maxProgressText is how much of a progress message is kept, in bytes.
	maxProgressText = 1 << 10
)

// Tags of the encoded fields. They are part of the state file's format.
const (
	coldUnique = iota + 1
	coldFairKey
	coldLabels
	coldTrace
	coldBackoff
	coldWaits
	coldRetryOf
	coldErrors
	coldProgress
	coldSingleton
	coldRequire
	coldSticky
	coldTick
	coldOrigin
	coldParents
	coldParentFailure
	coldMember
	coldBatch // always the first
	coldCallback
	coldRank
	coldJoined
	coldAgain
	coldOrdered
	coldSpawner
	coldJournal // always encoded last: it takes the remaining bytes
	coldInterruptions
	coldSteps
	coldDelayed
	coldLostLeases
	coldUnreached
	coldOutside
	coldHandler
	coldFailure
	coldStreak
	coldStraggler
	coldBackfill
)

func newCold(t *NewTask, l *resolvedParents) cold {
	return cold{
		parents: l.parents, onFailure: t.OnParentFailure,
		uniqueKey: t.UniqueKey, uniqueWindow: t.UniqueWindow, fairKey: t.FairKey, labels: t.Labels,
		trace: t.TraceContext, backoff: t.Backoff, waits: l.waits, retryOf: t.RetryOf,
		singleton: t.SingletonKey, require: t.Require, sticky: t.StickyKey,
		batch: t.Batch, callbackOf: t.callbackOf, callback: t.callback, spawner: t.SpawnedBy, outside: t.outside,
		handler: t.OnFailure, failure: t.Failure.copied(),
	}
}

func (c *cold) append(b []byte) []byte {
	if c.batch != 0 { // batchOf relies on the batch being the first field
		b = append(b, coldBatch)
		b = appendUint(b, uint64(c.batch))
	}
	if c.outside { // isOutside relies on its position
		b = append(b, coldOutside)
	}
	if c.uniqueKey != "" {
		b = append(b, coldUnique)
		b = appendBytes(b, c.uniqueKey)
		b = appendInt(b, c.uniqueWindow)
	}
	if c.fairKey != "" {
		b = append(b, coldFairKey)
		b = appendBytes(b, c.fairKey)
	}
	if len(c.labels) > 0 {
		b = append(b, coldLabels)
		b = appendLabels(b, c.labels)
	}
	if c.trace != "" {
		b = append(b, coldTrace)
		b = appendBytes(b, c.trace)
	}
	if !c.backoff.IsZero() {
		b = append(b, coldBackoff)
		b = appendBackoff(b, c.backoff)
	}
	if len(c.waits) > 0 {
		b = append(b, coldWaits)
		b = appendIDs(b, c.waits)
	}
	if c.retryOf != 0 {
		b = append(b, coldRetryOf)
		b = appendUint(b, uint64(c.retryOf))
	}
	if len(c.errors) > 0 {
		b = append(b, coldErrors)
		b = appendErrors(b, c.errors)
	}
	if p := c.progress; p.At != 0 {
		b = append(b, coldProgress)
		b = appendInt(b, p.At)
		b = append(b, p.Percent)
		b = appendBytes(b, p.Message)
	}
	if c.singleton != "" {
		b = append(b, coldSingleton)
		b = appendBytes(b, c.singleton)
	}
	if len(c.require) > 0 {
		b = append(b, coldRequire)
		b = appendLabels(b, c.require)
	}
	if c.sticky != "" {
		b = append(b, coldSticky)
		b = appendBytes(b, c.sticky)
	}
	if c.tick.schedule != "" {
		b = append(b, coldTick)
		b = appendBytes(b, c.tick.schedule)
		b = appendInt(b, c.tick.nominal)
	}
	if c.origin != "" {
		b = append(b, coldOrigin)
		b = appendBytes(b, c.origin)
	}
	if len(c.parents) > 0 {
		b = append(b, coldParents)
		b = appendEdges(b, c.parents)
	}
	if c.onFailure != 0 {
		b = append(b, coldParentFailure, byte(c.onFailure))
	}
	if c.workflow != 0 {
		b = append(b, coldMember)
		b = appendUint(b, uint64(c.workflow))
		b = appendBytes(b, c.ref)
	}
	if c.callbackOf != 0 {
		b = append(b, coldCallback)
		b = appendUint(b, uint64(c.callbackOf))
		b = append(b, byte(c.callback))
	}
	if c.rank != 0 {
		b = append(b, coldRank)
		b = appendUint(b, uint64(c.rank))
	}
	if len(c.joined) > 0 {
		b = append(b, coldJoined)
		b = appendIDs(b, c.joined)
	}
	if c.blockedRank != 0 {
		b = append(b, coldAgain)
		b = appendUint(b, uint64(c.blockedRank))
	}
	if c.ordered {
		b = append(b, coldOrdered)
	}
	if c.spawner != 0 {
		b = append(b, coldSpawner)
		b = appendUint(b, uint64(c.spawner))
	}
	if len(c.interruptions) > 0 {
		b = append(b, coldInterruptions)
		b = appendInterruptions(b, c.interruptions)
	}
	if c.delayed.delay != NotDelayed {
		b = append(b, coldDelayed)
		b = c.delayed.append(b)
	}
	if c.lostLeases != 0 {
		b = append(b, coldLostLeases)
		b = appendUint(b, uint64(c.lostLeases))
	}
	if c.unreached.Since != 0 {
		b = append(b, coldUnreached)
		b = appendInt(b, c.unreached.Since)
		b = appendBytes(b, c.unreached.Reason)
	}
	if c.handler.Kind != "" {
		b = append(b, coldHandler)
		b = c.handler.append(b)
	}
	if c.failure != nil {
		b = append(b, coldFailure)
		b = c.failure.append(b)
	}
	if c.streak.queue != 0 {
		b = append(b, coldStreak)
		b = appendUint(b, uint64(c.streak.queue))
		b = appendUint(b, c.streak.number)
	}
	if c.streak.straggler {
		b = append(b, coldStraggler)
	}
	if c.tick.backfill {
		b = append(b, coldBackfill)
	}
	if len(c.steps) > 0 {
		b = append(b, coldSteps)
		b = appendBytes(b, c.steps)
	}
	if c.journal != nil {
		b = append(b, coldJournal)
		b = append(b, c.journal...)
	}
	return b
}

func appendErrors(b []byte, errors []AttemptError) []byte {
	b = appendUint(b, uint64(len(errors)))
	for i := range errors {
		e := &errors[i]
		b = appendInt(b, e.At)
		b = appendUint(b, uint64(e.Attempt))
		b = appendFlagged(b, byte(e.Cause), e.ofStep())
		b = appendBytes(b, e.Message)
		b = appendBytes(b, e.Worker)
		if e.ofStep() {
			b = appendBytes(b, e.Step)
			b = appendUint(b, uint64(e.StepAttempt))
		}
	}
	return b
}

func (r *reader) errors() []AttemptError { return r.errorsInto([]AttemptError{}) }

// errorsInto decodes errors, reusing the memory of the given slice.
func (r *reader) errorsInto(errors []AttemptError) []AttemptError {
	n := r.count()
	errors = slices.Grow(errors[:0], n)[:n]
	for i := range errors {
		errors[i] = r.error()
	}
	return errors
}

func (r *reader) error() AttemptError {
	e := AttemptError{
		At:      r.int(),
		Attempt: r.uint16(),
	}
	cause, ofStep := r.flagged(byte(causeCount - 1))
	e.Cause = Cause(cause)
	e.Message = r.string()
	e.Worker = r.string()
	if !ofStep {
		return e
	}
	e.Step = r.string()
	e.StepAttempt = r.uint32()
	if e.Step == "" {
		r.fail()
	}
	return e
}

// read decodes the output of append, reusing the memory of c.labels and c.errors. Strings alias the reader's bytes.
func (c *cold) read(r *reader) {
	for len(r.b) > 0 {
		c.readField(r, r.byte())
	}
}

// readLastError is like read, but returns the last error, if there is one, instead of storing the errors.
func (c *cold) readLastError(r *reader) (last AttemptError, ok bool) {
	for len(r.b) > 0 {
		if tag := r.byte(); tag != coldErrors {
			c.readField(r, tag)
			continue
		}
		for range r.count() {
			last = r.error()
			ok = true
		}
	}
	return last, ok
}

func (c *cold) readField(r *reader, tag byte) {
	switch tag {
	case coldUnique:
		c.uniqueKey = r.string()
		c.uniqueWindow = r.int()
	case coldFairKey:
		c.fairKey = r.string()
	case coldLabels:
		c.labels = r.labelsInto(c.labels)
	case coldTrace:
		c.trace = r.string()
	case coldBackoff:
		c.backoff = r.backoff()
	case coldWaits:
		c.waits = r.ids()
	case coldRetryOf:
		c.retryOf = ID(r.uint())
	case coldErrors:
		c.errors = r.errorsInto(c.errors)
	case coldProgress:
		c.progress = ProgressNote{
			At:      r.int(),
			Percent: r.byteMax(100),
			Message: r.string(),
		}
	case coldSingleton:
		c.singleton = r.string()
	case coldRequire:
		c.require = r.labels()
	case coldSticky:
		c.sticky = r.string()
	case coldTick:
		c.tick = tickRef{
			schedule: r.string(),
			nominal:  r.int(),
		}
	case coldOrigin:
		c.origin = r.string()
	case coldParents:
		c.parents = r.edges()
	case coldParentFailure:
		c.onFailure = ParentFailure(r.byteMax(byte(parentFailureCount - 1)))
	case coldMember:
		c.workflow = ID(r.uint())
		c.ref = r.string()
	case coldBatch:
		c.batch = ID(r.uint())
	case coldCallback:
		c.callbackOf = ID(r.uint())
		c.callback = CallbackKind(r.byteMax(byte(callbackKinds - 1)))
	case coldRank:
		c.rank = ID(r.uint())
	case coldJoined:
		c.joined = r.ids()
	case coldAgain:
		c.blockedRank = ID(r.uint())
	case coldOrdered:
		c.ordered = true
	case coldSpawner:
		c.spawner = ID(r.uint())
	case coldInterruptions:
		c.interruptions = r.interruptions()
	case coldDelayed:
		c.delayed = r.attemptDelay()
	case coldLostLeases:
		c.lostLeases = r.uint16()
	case coldUnreached:
		c.unreached = Unreached{
			Since:  r.int(),
			Reason: r.string(),
		}
	case coldOutside:
		c.outside = true
	case coldHandler:
		c.handler = r.failureHandler()
	case coldFailure:
		c.failure = r.failedTask()
	case coldStreak:
		c.streak = streakRef{
			queue:  uint32(r.uintMax(maxQueueNumbers)),
			number: r.uint(),
		}
	case coldStraggler:
		c.streak.straggler = true
	case coldBackfill:
		c.tick.backfill = true
	case coldSteps:
		c.steps = r.bytes()
	case coldJournal:
		c.journal = r.b
		r.b = nil
		if len(c.journal) < journalHeader {
			c.journal = nil
			r.fail()
		}
	default:
		r.fail()
	}
}

// coldBytes returns the encoded cold fields, valid until the next change of the task.
func (m *Machine) coldBytes(r *record) []byte {
	if r.cold == 0 {
		return nil
	}
	rd := reader{b: m.arena.get(r.cold, m.arena.size(r.cold))}
	return rd.bytes()
}

// coldOf decodes a task's cold fields. Its strings alias the arena: they are valid until the next change of the task.
func (m *Machine) coldOf(r *record) cold {
	var c cold
	m.readCold(r, &c)
	return c
}

func (m *Machine) readCold(r *record, c *cold) {
	if b := m.coldBytes(r); b != nil {
		c.decode(b)
	}
}

// decode decodes fields that setCold stored. It panics if they are corrupt.
func (c *cold) decode(b []byte) {
	rd := reader{b: b}
	c.read(&rd)
	if rd.bad {
		panic("task: cold fields in memory don't decode")
	}
}

// setCold replaces a task's cold fields.
func (m *Machine) setCold(r *record, c cold) {
	r.flags &^= flagErrors
	if len(c.errors) > 0 {
		r.flags |= flagErrors
	}
	if lost := uint8(min(c.lostLeases, isolateAfterLost)); lost != m.tasks.extra(r).lost {
		m.tasks.extend(r).lost = lost
	}
	before := m.tasks.cold.total
	m.setColdBytes(r, c.append(nil))
	if r.gen == m.dirty.gen { // touch has counted the old size
		m.dirty.bytes += max(m.tasks.cold.total-before, 0)
	}
}

func (m *Machine) setColdBytes(r *record, b []byte) {
	old := r.cold
	r.cold = 0
	if len(b) > 0 {
		framed := appendBytes(make([]byte, 0, len(b)+4), b)
		r.cold = m.arena.put(framed)
	}
	queue := m.tasks.shape(r).queue
	m.tasks.cold.add(queue, old, -1)
	m.tasks.cold.add(queue, r.cold, +1)
	if old != 0 { // released last, because the new fields may alias the old item
		m.arena.release(old)
	}
}

// addError appends an attempt's error, and drops the oldest beyond maxErrors. The errors of steps are dropped before the task's own.
func (c *cold) addError(e AttemptError) {
	e.Message = cut(e.Message, maxErrorText)
	if i := slices.IndexFunc(c.errors, AttemptError.ofStep); i >= 0 && len(c.errors) >= maxErrors {
		c.errors = slices.Delete(c.errors, i, i+1)
	}
	c.errors = append(c.errors, e)
	if n := len(c.errors) - maxErrors; n > 0 {
		c.errors = c.errors[n:]
	}
}

// cut truncates s to at most n bytes, at a character boundary.
func cut(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return strings.ToValidUTF8(s[:n], "")
}

// clone makes the fields independent of the arena.
func (c *cold) clone() {
	for i := range c.interruptions {
		c.interruptions[i].Worker = strings.Clone(c.interruptions[i].Worker)
	}
	c.uniqueKey, c.fairKey, c.trace = strings.Clone(c.uniqueKey), strings.Clone(c.fairKey), strings.Clone(c.trace)
	c.labels = cloneLabels(c.labels)
	c.backoff.Delays = slices.Clone(c.backoff.Delays)
	for i := range c.errors {
		e := &c.errors[i]
		e.Message, e.Worker, e.Step = strings.Clone(e.Message), strings.Clone(e.Worker), strings.Clone(e.Step)
	}
	c.progress.Message = strings.Clone(c.progress.Message)
	c.ref = strings.Clone(c.ref)
	c.singleton, c.sticky, c.require = strings.Clone(c.singleton), strings.Clone(c.sticky), cloneLabels(c.require)
	c.tick.schedule = strings.Clone(c.tick.schedule)
	c.origin, c.unreached.Reason = strings.Clone(c.origin), strings.Clone(c.unreached.Reason)
	c.handler, c.failure = FailureHandler{strings.Clone(c.handler.Kind), strings.Clone(c.handler.Queue)}, c.failure.clone()
}

func cloneLabels(labels []Label) []Label {
	if len(labels) == 0 {
		return nil
	}
	clone := make([]Label, len(labels))
	for i, l := range labels {
		clone[i] = Label{strings.Clone(l.Key), strings.Clone(l.Value)}
	}
	return clone
}

// maxInterruptions is how many interruptions a task keeps.
const maxInterruptions = 5

// Interruption is a lease that returned the task to its queue without counting as an attempt: the worker released or lost it, its
// session closed, or an operator reset it.
type Interruption struct {
	StartedAt, EndedAt Time
	Attempt            uint16
	Worker             string
}

// recordInterruption records the end of the lease that worker held.
func (m *Machine) recordInterruption(r *record, worker string) {
	if m.level < levelInterruptions {
		return
	}
	c, x := m.coldOf(r), m.tasks.extra(r)
	kept := c.interruptions[max(0, len(c.interruptions)+1-maxInterruptions):]
	c.interruptions = append(slices.Clip(kept), Interruption{StartedAt: x.started, EndedAt: m.now, Attempt: x.attempt, Worker: worker})
	m.setCold(r, c)
}

func appendInterruptions(b []byte, list []Interruption) []byte {
	b = appendUint(b, uint64(len(list)))
	for _, i := range list {
		b = appendInt(b, i.StartedAt)
		b = appendInt(b, i.EndedAt)
		b = appendUint(b, uint64(i.Attempt))
		b = appendBytes(b, i.Worker)
	}
	return b
}

func (r *reader) interruptions() []Interruption {
	list := make([]Interruption, r.count())
	for i := range list {
		list[i] = Interruption{
			StartedAt: r.int(),
			EndedAt:   r.int(),
			Attempt:   r.uint16(),
			Worker:    r.string(),
		}
	}
	return list
}

// ErrorDetail is how much a task keeps of its errors and progress message.
type ErrorDetail uint8

// The values are part of the log format.
const (
	// DetailFull keeps the last 10 errors, with up to 4 KiB of text each.
	DetailFull ErrorDetail = iota
	// DetailBrief keeps only the last error, and truncates messages to 256 bytes.
	DetailBrief
	// DetailNone keeps only the time, attempt and cause of the last error.
	DetailNone
)

const (
	briefText = 256
	// droppedText replaces an error message under DetailNone.
	droppedText = "(memory was full)"
)

// LimitErrorDetail limits the error detail that the following commands in the same entry record. The leader adds it when memory is short:
// outcomes cannot be refused, and a task with ten long errors needs over 200 times the memory that it was admitted with.
type LimitErrorDetail struct {
	Detail ErrorDetail
	// Quota, unless it is 0, restricts the limit to the tasks under the quota with this revision. It requires LevelQuotas.
	Quota uint64
}

func (c *LimitErrorDetail) encode(b []byte) []byte {
	b = append(b, byte(c.Detail))
	if c.Quota != 0 {
		b = appendUint(b, c.Quota)
	}
	return b
}

func (c *LimitErrorDetail) decode(r *reader) {
	c.Detail = ErrorDetail(r.byteMax(byte(DetailNone)))
	if len(r.b) > 0 {
		c.Quota = r.uint()
		if c.Quota == 0 {
			r.fail()
		}
	}
}

func (*LimitErrorDetail) opcode() opcode    { return opLimitErrorDetail }
func (*LimitErrorDetail) creates() creation { return creation{} }
func (*LimitErrorDetail) needs(*needWalk)   {}

func (c *LimitErrorDetail) level() uint32 {
	if c.Quota != 0 {
		return LevelQuotas
	}
	return levelErrorDetail
}

func (c *LimitErrorDetail) apply(m *Machine) Result {
	if m.level < levelErrorDetail {
		return Result{Code: Invalid}
	}
	if c.Quota != 0 {
		m.quotas.detail[c.Quota] = c.Detail
	} else {
		m.detail = c.Detail
	}
	return Result{}
}

// trim shortens a task's errors and progress message to the detail d. It is called after an error or a progress message is recorded.
func (d ErrorDetail) trim(c *cold) {
	if d == DetailFull {
		return
	}
	c.progress.Message = cut(c.progress.Message, briefText)
	if d == DetailNone {
		c.progress.Message = ""
	}
	if len(c.errors) == 0 {
		return
	}
	c.errors = c.errors[len(c.errors)-1:]
	last := &c.errors[0]
	last.Message = cut(last.Message, briefText)
	if d == DetailNone {
		last.Message, last.Worker = droppedText, ""
	}
}
