package task

import "slices"

// MaxImportTasks is how many tasks one ImportTasks command may have.
const MaxImportTasks = 1000

// importSlack is how far an imported ID may be above those that a restore at this moment would begin with: about an hour of
// clocks that differ.
const importSlack ID = 1 << 32

// ImportedTask is a task to put back under its own ID, with what had become of it.
type ImportedTask struct {
	ID ID
	// NewTask has what it was enqueued with: its limits as they were resolved, RunAt, UniqueWindow from EnqueuedAt on, and in Edges
	// and Ended its parents. Those of a blocked task are resolved as an enqueue's, except that Ended with the state None says that the
	// proposer found the parent nowhere. Of any other task those parents are kept that are live or in Ended: nothing waits for them.
	// A pending child in Steps has a Deadline if the proposer found it nowhere, and was live otherwise.
	// Batch, Delay, TTL, Ref, DependsOn and UniqueMode mean nothing here.
	NewTask
	State      State  // Scheduled, Blocked, Pending or DeadLetter
	Reason     Reason // of a dead letter
	EnqueuedAt Time   // 0: now
	ExpiresAt  Time   // 0: never
	DiedAt     Time   // of a dead letter; 0: now
	Attempt    uint16
	Failures   uint16
	Deaths     uint8
	Errors     []AttemptError // oldest first
	Origin     string         // the queue in which a dead letter died; empty: its own
	// Found is what the proposer found under the ID: None for nothing, a finished state for a task of the history, and any other
	// for a live task.
	Found State
}

// ImportTasks puts tasks back: Items[i] = {ID, Code, State}. Code TaskExists: there is a task with the ID, in State, which isn't
// replaced; UniqueTaken: Other is the task that has the key. ResolveAgain refuses the whole command, before anything is done: what
// the proposer found may be out of date.
type ImportTasks struct {
	Tasks []ImportedTask
	// Replace lets a task take the place of a live one with its ID that isn't running and on which no other depends.
	Replace bool
	// Next and Imports are the machine's ImportMark at the moment of the proposer's look into the history.
	Next    ID
	Imports uint64
}

// imports counts the commands that put a task back. What a proposer found nowhere can have come into being since in two ways
// only: by an import, or as a new task with an ID from nextID on.
type imports struct{ count uint64 }

// ImportMark is what an ImportTasks command has to carry from where its proposer looked.
func (m *Machine) ImportMark() (next ID, imports uint64) { return m.nextID, m.imports.count }

// importTasks puts back what it can.
func (m *Machine) importTasks(c *ImportTasks) Result {
	if len(c.Tasks) > MaxImportTasks {
		return Result{Code: Invalid}
	}
	if m.isStale(c) {
		return Result{Code: ResolveAgain}
	}
	items := make([]Item, len(c.Tasks))
	some := false
	for i := range c.Tasks {
		items[i] = m.importOne(c, &c.Tasks[i])
		some = some || items[i].Code == OK
	}
	if some {
		m.imports.count++
		m.dirty.record(KindImport, 0)
	}
	return Result{Items: items}
}

// CheckImport says what ImportTasks would answer to each task if it were alone. It changes nothing.
func (m *Machine) CheckImport(c *ImportTasks) []Item {
	items := make([]Item, len(c.Tasks))
	for i := range c.Tasks {
		items[i], _ = m.judgeImport(c, &c.Tasks[i], m.canAddQueues)
	}
	return items
}

// isStale reports whether a task that the proposer didn't find in the history may be there by now.
func (m *Machine) isStale(c *ImportTasks) bool {
	before := make(map[ID]struct{}, len(c.Tasks))
	for i := range c.Tasks {
		t := &c.Tasks[i]
		if !t.Found.Finished() && m.index.get(t.ID) == 0 && (t.Found != None || !m.stillNowhere(c, t.ID)) {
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

// stillNowhere reports whether a task that the proposer found nowhere, and that isn't live, can't have come and gone since.
func (m *Machine) stillNowhere(c *ImportTasks, id ID) bool {
	return c.Imports == m.imports.count && (id < c.Next || id >= m.nextID)
}

func (m *Machine) parentsAreStale(c *ImportTasks, t *ImportedTask, before map[ID]struct{}) bool {
	for _, e := range t.Edges {
		if _, together := before[e.Parent]; together || m.index.get(e.Parent) != 0 || t.parentCompleted(e.Parent) || t.parentCancelled(e.Parent) {
			continue
		}
		if !t.parentMissing(e.Parent) || !m.stillNowhere(c, e.Parent) {
			return true
		}
	}
	return false
}

// parentMissing reports whether the proposer found a parent nowhere.
func (t *ImportedTask) parentMissing(id ID) bool {
	return slices.ContainsFunc(t.Ended, func(o ParentOutcome) bool { return o.ID == id && o.State == None })
}

func (m *Machine) importOne(c *ImportTasks, t *ImportedTask) Item {
	item, line := m.judgeImport(c, t, m.evictForQueues)
	if item.Code != OK {
		return item
	}
	if s := m.index.get(t.ID); s != 0 {
		_ = m.delete(s, m.tasks.at(s), None) // it isn't running: nothing refuses
	}
	item.State = m.putBack(t, &line)
	return item
}

// putBack makes a task that was accepted, and returns its state.
func (m *Machine) putBack(t *ImportedTask, line *lineage) State {
	q, _ := m.queueFor(t.Queue) // there is room
	s, r := m.tasks.alloc()
	r.id = t.ID
	m.nextID = max(m.nextID, t.ID+1)
	shape := shape{queue: q.number, kind: m.kinds.acquire(t.Kind), priority: t.Priority}
	m.applyLimits(r, &shape, &t.NewTask, &QueueSettings{}) // its own are resolved already
	r.enqueued = notLater(t.EnqueuedAt, m.now)
	x := extra{expires: t.ExpiresAt, attempt: t.Attempt, failures: t.Failures, deaths: t.Deaths}
	if m.level >= levelTTLEndsAtLease && x.attempt > 0 { // it has started in time
		x.expires = 0
	}
	m.tasks.setExtra(r, x)
	m.takePayload(r, t.Payload)
	if line.never != 0 {
		line.waits = append(line.waits, line.never)
	}
	m.setCold(r, t.cold(m, line))
	cold := m.coldOf(r)
	if cold.ordered {
		r.flags |= flagOrdered
	}
	shape.flow = m.flows.acquire(m.flowOf(&cold), &m.requirements)
	m.tasks.setShape(r, shape)
	m.adoptSteps(r, &t.NewTask)
	m.index.put(r.id, s)
	m.dirty.back = append(m.dirty.back, r.id)
	m.livesAgain(r.id)
	q.enqueued++
	q.live[None]++
	if t.UniqueKey != "" && t.State != DeadLetter {
		r.flags |= flagUnique
		m.takeKey(q, makeUniqueKey(q.number, t.UniqueKey), r.id, cold.windowEnd(r.enqueued)-m.now)
	}
	m.adoptNew(r, &t.NewTask, line.parents)
	m.await(r.id, line.waits)
	if line.never != 0 {
		m.neverNeeded(line.never)
	}
	m.beginAgain(s, r, t, len(line.waits) > 0)
	m.rejoinChildren(s, r, t.Steps)
	m.rejoinParent(r)
	return r.state
}

// livesAgain forgets how a task ended that is put back while others depend on it: it is a live parent again.
func (m *Machine) livesAgain(id ID) {
	p := m.parents.byID[id]
	if p == nil || !p.ended {
		return
	}
	m.parents.sum -= p.hash
	m.releaseResult(p)
	*p = parent{children: p.children}
	m.dirty.record(KindParent, uint64(id))
}

// beginAgain gives a task that is put back its first state.
func (m *Machine) beginAgain(s slot, r *record, t *ImportedTask, blocked bool) {
	if t.State == DeadLetter {
		x := m.tasks.extend(r)
		x.at, x.reason = notLater(t.DiedAt, m.now), t.Reason
		m.transit(s, r, DeadLetter)
		return
	}
	at := t.RunAt
	if t.State == Pending {
		at = 0
	}
	if blocked {
		m.tasks.setAt(r, at)
		m.transit(s, r, Blocked)
		return
	}
	m.toScheduled(s, r, at)
}

// cold are the rarer fields of a task that is put back. It is in no workflow, batch or schedule any more: these have counted its end.
func (t *ImportedTask) cold(m *Machine, line *lineage) cold {
	n := t.NewTask
	n.Batch, n.callbackOf, n.callback = 0, 0, 0
	c := newCold(&n, line)
	c.ordered = m.keepsOrder(&n)
	for _, e := range t.Errors {
		c.note(e)
	}
	if t.State == DeadLetter && t.Origin != t.Queue && t.Origin != "" {
		q, _ := m.queueFor(t.Origin, t.Queue) // there is room
		c.origin = q.name
	}
	return c
}

// notLater is a time of the past; now where none is given.
func notLater(t, now Time) Time {
	if t <= 0 || t > now {
		return now
	}
	return t
}

// minImport is the least number of bytes that an ImportedTask takes.
const minImport = minNewTask + 12

func (c *ImportTasks) encode(b []byte) []byte {
	b = appendUint(appendUint(appendBool(b, c.Replace), uint64(c.Next)), c.Imports)
	b = appendUint(b, uint64(len(c.Tasks)))
	for i := range c.Tasks {
		b = c.Tasks[i].append(b)
	}
	return b
}

func (c *ImportTasks) decode(r *reader) {
	c.Replace, c.Next, c.Imports = r.bool(), ID(r.uint()), r.uint()
	c.Tasks = make([]ImportedTask, r.uintMax(uint64(len(r.b)/minImport)))
	for i := range c.Tasks {
		c.Tasks[i].read(r)
	}
}

func (t *ImportedTask) append(b []byte) []byte {
	b = t.NewTask.append(appendUint(b, uint64(t.ID)))
	b = append(b, byte(t.State), byte(t.Reason), byte(t.Found), t.Deaths)
	b = appendInt(appendInt(appendInt(b, t.EnqueuedAt), t.ExpiresAt), t.DiedAt)
	b = appendUint(appendUint(b, uint64(t.Attempt)), uint64(t.Failures))
	return appendBytes(appendErrors(b, t.Errors), t.Origin)
}

func (t *ImportedTask) read(r *reader) {
	t.ID = ID(r.uint())
	t.NewTask.read(r)
	t.State, t.Reason = State(r.byteMax(byte(stateCount-1))), Reason(r.byteMax(byte(reasonCount-1)))
	t.Found, t.Deaths = State(r.byteMax(byte(stateCount-1))), r.byte()
	t.EnqueuedAt, t.ExpiresAt, t.DiedAt = r.int(), r.int(), r.int()
	t.Attempt, t.Failures = uint16(r.uintMax(1<<16-1)), uint16(r.uintMax(1<<16-1))
	t.Errors = r.errors()
	t.Origin = r.string()
}

func (i *imports) append(b []byte) []byte { return appendUint(append(b, recordVersion), i.count) }

func (i *imports) read(b []byte) error {
	r := reader{b: b}
	if r.byte() != recordVersion {
		return errCorrupt
	}
	i.count = r.uint()
	return r.done()
}

// hash is their part in the state hash, which they have from the first one on.
func (i *imports) hash(m *Machine) uint64 {
	if i.count == 0 {
		return 0
	}
	m.scratch = i.append(m.scratch[:0])
	return hashOf(uint64(KindImport)<<56, m.scratch)
}
