package task

import "slices"

// MaxImportTasks is how many tasks one ImportTasks command may have.
const MaxImportTasks = 1000

// importSlack is how far an imported ID may exceed the first ID of a restore at the current time.
// It allows for about an hour of clock skew.
const importSlack ID = 1 << 32

// ImportedTask is a task to import under its own ID, together with its state and attempt history.
type ImportedTask struct {
	ID ID
	// NewTask holds the task's options. Its limits are already resolved, and UniqueWindow counts
	// from EnqueuedAt. Batch, Delay, TTL, Ref and UniqueMode are ignored.
	//
	// Edges and Ended describe the parents. For a blocked task they are resolved as in an enqueue,
	// except that the state None in Ended means that the proposer did not find the parent. Any
	// other task waits for no parent, and keeps only the edges to parents that are live or in
	// Ended.
	//
	// DependsOn lists the parents for which a dead letter was waiting when it expired. It is ignored
	// for any other task, and below levelGuardedExpiry.
	//
	// A pending child in Steps has a Deadline if the proposer did not find it. Otherwise the child
	// was live.
	NewTask
	State      State  // Scheduled, Blocked, Pending or DeadLetter
	Reason     Reason // of a dead letter
	EnqueuedAt Time   // 0 means now
	ExpiresAt  Time   // 0 means never
	DiedAt     Time   // of a dead letter; 0 means now
	Attempt    uint16
	Failures   uint16
	Deaths     uint8
	Errors     []AttemptError // oldest first
	Origin     string         // queue in which a dead letter died, if it is not Queue
	// Found is the result of the proposer's lookup of ID: None if there was no task, a finished
	// state for a task in the history, or the state of a live task.
	Found State
	// Started means that the task is running, snoozed or suspended, which Attempt does not count.
	// It requires levelCarriedKeys.
	Started bool
	// GiveUpAt is when the GiveUpAfter period ends. If it is 0, the period starts again. It
	// requires levelGiveUp.
	GiveUpAt Time
}

// ImportTasks imports tasks: Items[i] = {ID, Code, State}. TaskExists means that a task with the ID
// exists, in State, and was not replaced. With UniqueTaken, Other is the holder of the key.
// ResolveAgain refuses the whole command without changes, because the proposer's lookups may be
// outdated.
type ImportTasks struct {
	Tasks []ImportedTask
	// Replace lets a task replace a live task with the same ID, unless that task is running or has
	// dependents.
	Replace bool
	// Next and Imports are the values of ImportMark when the proposer searched the history.
	Next    ID
	Imports uint64
}

// imports counts the commands that imported at least one task. The count helps detect stale
// lookups. A task that the proposer did not find can have appeared since the lookup in only two
// ways: through an import, or as a new task with an ID at or above the nextID at the time of the
// lookup.
type imports struct{ count uint64 }

// ImportMark returns the values for ImportTasks.Next and Imports. The proposer reads them when it
// looks up the tasks.
func (m *Machine) ImportMark() (next ID, imports uint64) { return m.nextID, m.imports.count }

func (*ImportTasks) opcode() opcode    { return opImportTasks }
func (*ImportTasks) creates() creation { return creation{} }

func (c *ImportTasks) level() uint32 {
	level := LevelFeatures
	for i := range c.Tasks {
		level = max(level, c.Tasks[i].level(), c.Tasks[i].counterLevel(), c.Tasks[i].errorLevel())
		if c.Tasks[i].Started {
			level = max(level, levelCarriedKeys)
		}
		if c.Tasks[i].GiveUpAt != 0 {
			level = max(level, levelGiveUp)
		}
	}
	return level
}

func (c *ImportTasks) needs(w *needWalk) {
	for i := range c.Tasks {
		w.yieldImport(&c.Tasks[i])
	}
}

// apply imports or refuses each task of a command.
func (c *ImportTasks) apply(m *Machine) Result {
	if len(c.Tasks) > MaxImportTasks {
		return Result{Code: Invalid}
	}
	if m.isStale(c) {
		return Result{Code: ResolveAgain}
	}
	items := make([]Item, len(c.Tasks))
	carriers := m.importedCarriers(c.Tasks)
	some := false
	for i := range c.Tasks {
		items[i] = m.importOne(c, &c.Tasks[i], carriers[i])
		some = some || items[i].Code == OK
	}
	if some {
		m.imports.count++
		m.dirty.markID(KindImport, 0)
	}
	return Result{Items: items}
}

// CheckImport returns the result that ImportTasks would have for each task on its own. It changes
// nothing.
func (m *Machine) CheckImport(c *ImportTasks) []Item {
	items := make([]Item, len(c.Tasks))
	for i := range c.Tasks {
		items[i], _ = m.validateImport(c, &c.Tasks[i], m.canAddQueues)
	}
	return items
}

// isStale reports whether a task that the proposer did not find in the history may have entered the
// history since the lookup.
func (m *Machine) isStale(c *ImportTasks) bool {
	before := make(map[ID]struct{}, len(c.Tasks))
	for i := range c.Tasks {
		t := &c.Tasks[i]
		if !t.Found.Finished() && m.index.get(t.ID) == 0 && (t.Found != None || !m.stillAbsent(c, t.ID)) {
			return true
		}
		if t.State == Blocked && m.parentsAreStale(c, t, before) {
			return true
		}
		if m.childrenAreStale(c, t) {
			return true
		}
		before[t.ID] = struct{}{}
	}
	return false
}

// stillAbsent reports whether a task that the proposer did not find, and that is not live, cannot
// have been created and finished since.
func (m *Machine) stillAbsent(c *ImportTasks, id ID) bool {
	return c.Imports == m.imports.count && (id < c.Next || id >= m.nextID)
}

func (m *Machine) parentsAreStale(c *ImportTasks, t *ImportedTask, before map[ID]struct{}) bool {
	for _, e := range t.Edges {
		if _, together := before[e.Parent]; together || m.index.get(e.Parent) != 0 || t.parentCompleted(e.Parent) || t.parentCancelled(e.Parent) {
			continue
		}
		if !t.parentMissing(e.Parent) || !m.stillAbsent(c, e.Parent) {
			return true
		}
	}
	return false
}

// parentMissing reports whether the proposer looked for a parent and did not find it.
func (t *ImportedTask) parentMissing(id ID) bool {
	return slices.ContainsFunc(t.Ended, func(o ParentOutcome) bool { return o.ID == id && o.State == None })
}

func (m *Machine) importOne(c *ImportTasks, t *ImportedTask, carries bool) Item {
	item, deps := m.validateImport(c, t, m.evictForQueues)
	if item.Code != OK {
		return item
	}
	if s := m.index.get(t.ID); s != 0 {
		_ = m.delete(s, m.tasks.at(s), None) // cannot fail, because the task is not running
	}
	item.State = m.createImported(t, &deps, carries)
	return item
}

// createImported creates a task that validateImport has accepted, and returns its state.
func (m *Machine) createImported(t *ImportedTask, deps *resolvedParents, carries bool) State {
	q, _ := m.queueFor(t.Queue) // validateImport has made space
	s, r := m.tasks.alloc()
	r.id = t.ID
	m.nextID = max(m.nextID, t.ID+1)
	shape := shape{queue: q.number, kind: m.kinds.acquire(t.Kind), priority: t.Priority}
	m.applyLimits(r, &shape, &t.NewTask, &QueueSettings{}) // the task's limits are already resolved
	r.enqueued = notLater(t.EnqueuedAt, m.now)
	x := extra{expires: t.ExpiresAt, attempt: t.Attempt, failures: t.Failures, deaths: t.Deaths}
	if m.level >= levelTTLEndsAtLease && x.attempt > 0 { // the task started before its TTL ended
		x.expires = 0
	}
	m.tasks.setExtra(r, x)
	m.takePayload(r, t.Payload)
	if deps.notNeeded != 0 {
		deps.waits = append(deps.waits, deps.notNeeded)
	}
	m.setCold(r, t.cold(m, deps))
	cold := m.coldOf(r)
	if cold.ordered {
		r.flags |= flagOrdered
	}
	shape.keys = m.dispatchKeys.acquire(m.dispatchKeysOf(&cold), &m.requirements)
	m.tasks.setShape(r, shape)
	m.adoptSteps(r, &t.NewTask)
	m.inherit(r, t.Inherits)
	if len(t.Steps) > 0 && m.level >= LevelStepRules { // progress may have restarted the count of failures
		m.setBaseline(r, uint16(max(int(t.Attempt)-int(t.Failures)-int(t.Deaths), 0)))
	}
	m.index.put(r.id, s)
	m.dirty.reimported = append(m.dirty.reimported, r.id)
	m.clearParentOutcome(r.id)
	q.enqueued++
	q.live[None]++
	if t.UniqueKey != "" && t.State != DeadLetter {
		m.tasks.setUnique(r, true)
		m.takeKey(q, makeUniqueKey(q.number, t.UniqueKey), r.id, cold.windowEnd(r.enqueued)-m.now)
	}
	m.addNewParentRefs(r, &t.NewTask, deps.parents)
	m.await(r.id, deps.waits)
	if deps.notNeeded != 0 {
		m.cascadeNotNeeded(deps.notNeeded)
	}
	if carries {
		m.holdCarriedKey(r)
	}
	m.setImportedState(s, r, t, len(deps.waits) > 0)
	m.setGiveUp(s, r, t.giveUp(m.now))
	m.rejoinChildren(s, r, t.Steps)
	m.rejoinParent(r)
	return r.state
}

// clearParentOutcome discards the stored outcome of an imported task that has dependents, because
// the task is now a live parent again.
func (m *Machine) clearParentOutcome(id ID) {
	p := m.parents.byID[id]
	if p == nil || !p.ended {
		return
	}
	m.parents.sum -= p.hash
	m.releaseResult(p)
	*p = parent{children: p.children}
	m.dirty.markID(KindParent, uint64(id))
}

// setImportedState gives an imported task its first state.
func (m *Machine) setImportedState(s slot, r *record, t *ImportedTask, blocked bool) {
	if t.State == DeadLetter {
		x := m.tasks.extend(r)
		x.at = notLater(t.DiedAt, m.now)
		x.reason = t.Reason
		m.transit(s, r, DeadLetter)
		return
	}
	at := t.RunAt
	if t.State == Pending {
		at = 0
	}
	if at > m.now || (t.ExpiresAt != 0 && m.level >= LevelJumps) {
		m.noteBasis(r, 0, basisAbsolute)
	}
	if blocked {
		m.tasks.setAt(r, at)
		m.transit(s, r, Blocked)
		return
	}
	m.toScheduled(s, r, at)
}

// cold returns the cold fields of an imported task. The task does not rejoin its workflow, batch or
// schedule, which have already counted the task as ended.
func (t *ImportedTask) cold(m *Machine, deps *resolvedParents) cold {
	n := t.NewTask
	n.Batch = 0
	n.callbackOf = 0
	n.callback = 0
	c := newCold(&n, deps)
	c.ordered = m.keepsOrder(&n)
	for _, e := range t.Errors {
		c.addError(e)
	}
	if t.State == DeadLetter && t.Reason == ReasonExpired && m.level >= levelGuardedExpiry {
		for _, edge := range c.parents {
			if slices.Contains(t.DependsOn, edge.Parent) {
				c.waits = append(c.waits, edge.Parent)
			}
		}
	}
	if t.State == DeadLetter && t.Origin != t.Queue && t.Origin != "" {
		q, _ := m.queueFor(t.Origin, t.Queue) // validateImport has made space
		c.origin = q.name
	}
	return c
}

// notLater returns t, or now if t is unset or in the future.
func notLater(t, now Time) Time {
	if t <= 0 || t > now {
		return now
	}
	return t
}

// minImport is the smallest encoding of an ImportedTask.
const minImport = minNewTask + 12

// Each tag in the tail of an ImportTasks is followed by the index of a task, and then by the
// field's value unless that is a boolean.
const (
	tagStarted = iota + 1
	tagGiveUpAt
)

func (c *ImportTasks) appendTags(b []byte) []byte {
	for i := range c.Tasks {
		if c.Tasks[i].Started {
			b = append(b, tagStarted)
			b = appendUint(b, uint64(i))
		}
		if at := c.Tasks[i].GiveUpAt; at != 0 {
			b = append(b, tagGiveUpAt)
			b = appendUint(b, uint64(i))
			b = appendInt(b, at)
		}
	}
	return b
}

func (c *ImportTasks) readTag(tag byte, r *reader) {
	i := r.uint()
	if i >= uint64(len(c.Tasks)) {
		r.fail()
		return
	}
	switch tag {
	case tagStarted:
		c.Tasks[i].Started = true
	case tagGiveUpAt:
		c.Tasks[i].GiveUpAt = r.int()
	default:
		r.fail()
	}
}

func (c *ImportTasks) encode(b []byte) []byte {
	b = appendBool(b, c.Replace)
	b = appendUint(b, uint64(c.Next))
	b = appendUint(b, c.Imports)
	b = appendUint(b, uint64(len(c.Tasks)))
	for i := range c.Tasks {
		b = c.Tasks[i].append(b)
	}
	return b
}

func (c *ImportTasks) decode(r *reader) {
	c.Replace = r.bool()
	c.Next = ID(r.uint())
	c.Imports = r.uint()
	c.Tasks = make([]ImportedTask, r.countOf(minImport))
	for i := range c.Tasks {
		c.Tasks[i].read(r)
	}
}

func (t *ImportedTask) append(b []byte) []byte {
	b = appendUint(b, uint64(t.ID))
	b = t.NewTask.append(b)
	b = append(b, byte(t.State))
	b = append(b, byte(t.Reason))
	b = append(b, byte(t.Found))
	b = append(b, t.Deaths)
	b = appendInt(b, t.EnqueuedAt)
	b = appendInt(b, t.ExpiresAt)
	b = appendInt(b, t.DiedAt)
	b = appendUint(b, uint64(t.Attempt))
	b = appendUint(b, uint64(t.Failures))
	b = appendErrors(b, t.Errors)
	return appendBytes(b, t.Origin)
}

func (t *ImportedTask) read(r *reader) {
	t.ID = ID(r.uint())
	t.NewTask.read(r)
	t.State = State(r.byteMax(byte(stateCount - 1)))
	t.Reason = Reason(r.byteMax(byte(reasonCount - 1)))
	t.Found = State(r.byteMax(byte(stateCount - 1)))
	t.Deaths = r.byte()
	t.EnqueuedAt = r.int()
	t.ExpiresAt = r.int()
	t.DiedAt = r.int()
	t.Attempt = r.uint16()
	t.Failures = r.uint16()
	t.Errors = r.errors()
	t.Origin = r.string()
}

func (i *imports) append(b []byte) []byte {
	b = append(b, recordVersion)
	return appendUint(b, i.count)
}

func (i *imports) read(b []byte) error {
	r := reader{b: b}
	if r.byte() != recordVersion {
		return errCorrupt
	}
	i.count = r.uint()
	return r.done()
}

// hash returns the counter's contribution to the state hash, which is 0 before the first import.
func (i *imports) hash(m *Machine) uint64 {
	if i.count == 0 {
		return 0
	}
	m.scratch = i.append(m.scratch[:0])
	return hashOf(uint64(KindImport)<<56, m.scratch)
}

// Different clusters assign the same IDs, so an imported task's ID may be taken. The task is then
// imported under an alternative ID, or place. Places are derived from the original ID, so that a
// repeated import finds the task again. They are above the IDs that count from 1, and below those
// that follow the clock (see idsPerSecond).
const (
	placesBegin ID = 1 << 49
	placesEnd   ID = 1 << 50
	// The low placeBits bits of an ID are preserved, because the index is most compact for
	// consecutive IDs.
	placeBits = 20
)

// Places is the number of alternative IDs under which a task may be imported.
const Places = 4

// Place returns the n-th alternative ID, or id itself if n is 0.
func (id ID) Place(n int) ID {
	if n == 0 {
		return id
	}
	x := uint64(id>>placeBits)<<8 | uint64(n) // mixed with the SplitMix64 finalizer
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	x ^= x >> 31
	return placesBegin | ID(x)<<placeBits&(placesBegin-1) | id&(1<<placeBits-1)
}

// MayBe reports whether other is id or one of its alternative IDs.
func (id ID) MayBe(other ID) bool {
	for n := range Places + 1 {
		if id.Place(n) == other {
			return true
		}
	}
	return false
}

// HasPlaces reports whether any task may have been imported under an alternative ID.
func (m *Machine) HasPlaces() bool { return m.nextID >= placesEnd }

// Reserve returns a command that advances the ID counter past the given tasks and their pending
// children, so that no new task takes one of their IDs. It returns nil if the counter is already
// past them.
func (m *Machine) Reserve(tasks []ImportedTask) *AdvanceCounters {
	var highest ID
	reserve := func(id ID) {
		if m.admitID(id) != OK {
			return
		}
		if id >= placesBegin && id < placesEnd {
			id = placesEnd - 1
		}
		highest = max(highest, id)
	}
	for i := range tasks {
		reserve(tasks[i].ID)
		for k := range tasks[i].Steps {
			if e := &tasks[i].Steps[k]; e.IsPendingChild() {
				reserve(e.Child)
			}
		}
	}
	switch {
	case highest < m.nextID:
		return nil
	case m.level >= LevelClockIDs: // the other forms also move the fencing tokens
		return &AdvanceCounters{Least: Counters{NextID: highest + 1}}
	case highest-m.nextID < maxSpare:
		return &AdvanceCounters{Spare: uint64(highest-m.nextID) + 1}
	}
	return &AdvanceCounters{Now: Time(highest/idsPerSecond+1) * second}
}
