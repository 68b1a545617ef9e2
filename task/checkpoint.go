package task

import (
	"cmp"
	"math"
	"slices"
)

// Kind says what a record of the state file is. Kinds are part of its format.
type Kind uint8

// The kinds of records that are kept whole in memory. Tasks and history have types of their own.
const (
	KindMeta     Kind = iota + 1 // one record: counters, clock, format
	KindQueue                    // by queue number
	KindSession                  // by session ID
	KindProducer                 // by producer ID
	KindRequest                  // by order of arrival
	KindUnique                   // unique windows that outlive their task
	KindTenant                   // fair keys whose turn or rate is to be remembered
	KindSticky                   // sticky keys and who ran them last

	KindSchedule       // what a schedule's owner wrote, by schedule ID
	KindScheduleState  // what became of it, by schedule ID
	KindScheduleLedger // its ledger in blocks, by schedule ID and first sequence

	KindOperation // bulk operations, by ID
	KindParent    // outcomes of parents that have left memory, by their ID
	KindWorkflow  // by ID
	KindBatch     // by ID
	KindImport    // one record: the count of imports

	KindArchived // one record: how far the log has been archived
	KindDocument // by space and name
	KindAudit    // by sequence

	KindJournalValue // by task ID and entry number
)

// Kinds are all kinds, in the order in which they must be loaded.
var Kinds = [...]Kind{
	KindMeta, KindQueue, KindSession, KindProducer, KindRequest, KindUnique, KindTenant, KindSticky,
	KindSchedule, KindScheduleState, KindScheduleLedger, KindOperation, KindParent, KindWorkflow, KindBatch,
	KindImport,
	KindArchived,
	KindDocument,
	KindAudit,
	KindJournalValue,
}

// Record is a record to write, or with a nil Value to delete.
type Record struct {
	Kind  Kind
	Key   []byte
	Value []byte
}

// TaskChange is a live task to write, or with a nil Record to delete.
type TaskChange struct {
	ID          ID
	Record      []byte
	Payload     []byte
	KeepPayload bool // the payload on disk stays as it is; Payload is nil
}

// Finished is a task that has entered the history.
type Finished struct {
	ID       ID
	Sequence uint64 // in its queue's history
	Record   []byte // without the payload
	Payload  []byte
	// PayloadOnDisk means that the payload is still with the live record of the state file and moves from there.
	PayloadOnDisk bool
}

// HistoryChunk is a run of finished tasks of one queue, with ascending, adjoining sequences.
type HistoryChunk struct {
	Queue uint32
	Tasks []Finished
}

// HistoryTrim drops the history of a queue below a sequence.
type HistoryTrim struct {
	Queue  uint32
	Before uint64
}

// Checkpoint is everything that changed since the one before: applied to a state file that holds the one before, in
// one transaction, it makes the file equal to the machine at the moment of Freeze.
//
// Invariant: the slices stay valid and unchanged until Machine.Committed.
type Checkpoint struct {
	Records []Record       // by kind and key
	Tasks   []TaskChange   // by ascending ID
	History []HistoryChunk // by queue and sequence
	Trims   []HistoryTrim
	Deleted []FinishedRef // finished tasks that were deleted
	Bytes   int           // about how much there is to write

	removed  []ID // which Frozen enters in Tasks, but for those that are back
	back     map[ID]struct{}
	versions series[Record] // of Records, which gets the last one of each
}

// dirtySet knows what changed since the last Freeze, and of what a frozen checkpoint still lacks.
//
// A checkpoint is a consistent cut although Apply goes on while it is captured: a task of the frozen generation that
// isn't captured yet is captured by touch, before its first change.
type dirtySet struct {
	gen        uint8          // of changes now: 1 and 2 in turns, as no task is of the one before the frozen one
	tasks      []slot         // that it changed: one whose task has left memory may be another's by now, or nobody's
	hashed     int            // so many of tasks were hashed since
	again      series[slot]   // those that changed once more after that
	removed    []ID           // tasks that the state file has and memory no longer
	back       []ID           // tasks that were put back: some may be among these, and live
	records    recordSet      // that changed and aren't among the versions as they are now
	versions   series[Record] // that the next checkpoint has of records, later ones behind
	unprepared int            // how many changed records Prepare left
	erased     []FinishedRef
	buried     []HistoryTrim // of queues that were deleted
	bytes      int           // about what the next checkpoint writes

	frozenGen uint8 // while capturing, else 0
	frozen    []slot
	next      int // the next of frozen to capture
	cp        *Checkpoint
	captured  series[TaskChange] // of cp, which gets them when they are all
	sorted    bool
	unshed    int  // the number of cp's first tasks that Shed has not examined yet
	dormant   []ID // cp's tasks whose payloads and values leave memory regardless of the budget

	chunk  []byte   // carved from
	chunks [][]byte // all of this generation
	spare  [][]byte // for reuse
	old    [][]byte // of the frozen generation
}

const (
	// carveChunk is how much memory for encoded records is taken at once.
	carveChunk = 1 << 20
	// maxSpareChunks is how many chunks are kept for the next generation.
	maxSpareChunks = 1
	// maxSpareSlots is how long a list of changed tasks, or other records, is kept for the next generation.
	maxSpareSlots = 1 << 16
	// recordOverhead is about what a live task takes in a checkpoint besides its payload.
	recordOverhead = 96
)

func newDirtySet() dirtySet {
	return dirtySet{gen: 1, records: newRecordSet(), unprepared: math.MaxInt}
}

// gone notes that a task left memory.
func (d *dirtySet) gone(r *record) {
	if r.flags&flagOnDisk != 0 {
		d.removed = append(d.removed, r.id)
	}
}

// carve copies v into memory that stays as it is until the generation is committed.
func (d *dirtySet) carve(v []byte) []byte {
	if cap(d.chunk)-len(d.chunk) < len(v) {
		d.newChunk(len(v))
	}
	n := len(d.chunk)
	d.chunk = append(d.chunk, v...)
	return d.chunk[n:len(d.chunk):len(d.chunk)]
}

func (d *dirtySet) newChunk(n int) {
	switch last := len(d.spare) - 1; {
	case n > carveChunk:
		d.chunk = make([]byte, 0, n)
	case last >= 0:
		d.chunk, d.spare = d.spare[last][:0], d.spare[:last]
	default:
		d.chunk = make([]byte, 0, carveChunk)
	}
	d.chunks = append(d.chunks, d.chunk)
}

// touch must come before any change of a task.
func (m *Machine) touch(s slot, r *record) {
	m.lastChanged = r.id
	d := &m.dirty
	if d.frozenGen != 0 && r.gen == d.frozenGen {
		m.capture(r)
	}
	if r.gen == d.gen && r.flags&flagRehash == 0 { // it was hashed since its first change
		d.again.push(s)
	}
	r.flags |= flagRehash // behind capture, which takes the hash of what was before
	if r.gen == d.gen {
		return
	}
	r.gen = d.gen
	d.tasks = append(d.tasks, s)
	d.bytes += recordOverhead
	if r.cold != 0 {
		d.bytes += m.arena.size(r.cold)
	}
	if r.flags&flagPayloadOnDisk == 0 {
		d.bytes += int(r.payloadLen)
	}
}

// DirtyBytes is about how much the next checkpoint would write.
func (m *Machine) DirtyBytes() int { return m.dirty.bytes }

// Freeze begins a checkpoint of the state as it is now. It needs the write lock. There is one at a time: Committed
// ends it.
func (m *Machine) Freeze() {
	d := &m.dirty
	if d.cp != nil {
		panic("task: Freeze before the last checkpoint was committed")
	}
	d.cp = &Checkpoint{Deleted: d.erased, Bytes: d.bytes}
	d.sorted = false
	m.encodeRest()
	d.cp.versions, d.versions = d.versions, series[Record]{}
	d.cp.removed = d.removed // there may be millions: Frozen goes through them, without the lock
	for _, id := range d.back {
		if m.index.get(id) != 0 { // it is written anew
			if d.cp.back == nil {
				d.cp.back = map[ID]struct{}{}
			}
			d.cp.back[id] = struct{}{}
		}
	}
	for q := range m.named() {
		if len(q.recent) > 0 {
			d.cp.History = append(d.cp.History, HistoryChunk{Queue: q.number, Tasks: q.recent})
			q.recent = nil
		}
		if q.history.cut {
			q.history.cut = false
			d.cp.Trims = append(d.cp.Trims, HistoryTrim{Queue: q.number, Before: q.history.first})
		}
	}
	d.cp.Trims = append(d.cp.Trims, d.buried...)
	d.buried = nil
	m.recent.freeze()
	d.frozen, d.tasks, d.next = d.tasks, d.frozen[:0], 0
	d.hashed, d.again = 0, series[slot]{}
	d.frozenGen = d.gen
	d.gen = 3 - d.gen
	d.removed, d.back, d.erased, d.bytes = nil, nil, nil, 0
	d.keepLast()
	d.old, d.chunks, d.chunk = d.chunks, nil, nil
}

// Capture encodes up to n of the frozen tasks and returns whether all are captured. It needs the write lock, which may
// be released between calls: touch sees to it that Apply does no harm.
func (m *Machine) Capture(n int) bool {
	d := &m.dirty
	for ; n > 0 && d.next < len(d.frozen); n-- {
		r := m.tasks.at(d.frozen[d.next])
		d.next++
		if r.gen == d.frozenGen {
			m.capture(r)
		}
	}
	if d.next < len(d.frozen) {
		return false
	}
	d.frozenGen = 0
	if cap(d.frozen) > maxSpareSlots {
		d.frozen, d.next = nil, 0
	}
	return true
}

// capture encodes a task of the frozen generation.
func (m *Machine) capture(r *record) {
	d := &m.dirty
	m.scratch = m.appendTask(m.scratch[:0], r)
	m.setHash(r, m.scratch)
	c := TaskChange{ID: r.id}
	chunk, chunks := d.chunk, d.chunks // carve from the frozen generation's memory
	d.chunk, d.chunks = d.last(), d.old
	c.Record = d.carve(m.scratch)
	switch {
	case r.payloadLen == 0:
	case r.flags&flagPayloadOnDisk != 0:
		c.KeepPayload = true
	default:
		c.Payload = d.carve(m.arena.get(r.payload, int(r.payloadLen)))
	}
	d.keepLast()
	d.old = d.chunks
	d.chunk, d.chunks = chunk, chunks
	r.flags |= flagOnDisk
	if r.payloadLen > 0 {
		r.flags |= flagPayloadOnDisk
	}
	if r.flags&flagJournal != 0 && m.isDormant(r) {
		d.dormant = append(d.dormant, r.id)
	}
	r.gen = 0
	d.captured.push(c)
}

// last is the frozen generation's chunk with room.
func (d *dirtySet) last() []byte {
	if n := len(d.old); n > 0 {
		return d.old[n-1]
	}
	return nil
}

// keepLast stores how far the last chunk is filled.
func (d *dirtySet) keepLast() {
	if n := len(d.chunks); n > 0 {
		d.chunks[n-1] = d.chunk
	}
}

// Frozen returns the captured checkpoint. It stays valid, and may be read without a lock, until Committed.
func (m *Machine) Frozen() *Checkpoint {
	d := &m.dirty
	if d.cp == nil || d.frozenGen != 0 {
		panic("task: Frozen without a captured checkpoint")
	}
	if !d.sorted {
		d.cp.Tasks = make([]TaskChange, 0, d.captured.len()+len(d.cp.removed))
		for i := range d.captured.len() {
			d.cp.Tasks = append(d.cp.Tasks, *d.captured.at(i))
		}
		d.captured = series[TaskChange]{}
		for _, id := range d.cp.removed {
			if _, back := d.cp.back[id]; !back {
				d.cp.Tasks = append(d.cp.Tasks, TaskChange{ID: id})
			}
		}
		d.cp.removed, d.cp.back = nil, nil
		d.cp.Records, d.cp.versions = lastVersions(&d.cp.versions), series[Record]{}
		slices.SortFunc(d.cp.Tasks, func(a, b TaskChange) int { return cmp.Compare(a.ID, b.ID) })
		d.sorted, d.unshed = true, len(d.cp.Tasks)
	}
	return d.cp
}

// Shed lets payloads beyond the budget, in bytes, leave memory, which the frozen checkpoint has made durable: the newest first, as they are
// leased last. Dormant tasks keep nothing cached, whatever the budget. It looks at up to n tasks, and returns whether that was all. It
// needs the write lock, which may be released between calls.
func (m *Machine) Shed(payloadBudget, n int) bool {
	d := &m.dirty
	for ; len(d.dormant) > 0; n-- {
		if n == 0 {
			return false
		}
		m.evictDormant(d.dormant[0])
		d.dormant = d.dormant[1:]
	}
	d.dormant = nil
	for ; d.unshed > 0 && m.resident > payloadBudget; n-- {
		if n == 0 {
			return false
		}
		d.unshed--
		if c := &d.cp.Tasks[d.unshed]; len(c.Payload) > 0 {
			m.evict(c.ID)
		}
	}
	return true
}

// Committed tells that the frozen checkpoint is durable: its history is read from disk from now on, and payloads beyond the budget leave
// memory as far as Shed hasn't seen to that. It needs the write lock.
func (m *Machine) Committed(payloadBudget int) {
	d := &m.dirty
	m.Shed(payloadBudget, math.MaxInt)
	m.evictResults(d.cp.Records)
	m.evictValues(d.cp.Records, payloadBudget)
	d.cp = nil
	m.recent.committed()
	for _, c := range d.old {
		if cap(c) == carveChunk && len(d.spare) < maxSpareChunks {
			d.spare = append(d.spare, c)
		}
	}
	d.old = nil
}

func (m *Machine) evict(id ID) {
	s := m.index.get(id)
	if s == 0 {
		return
	}
	r := m.tasks.at(s)
	if r.payload == 0 || r.flags&flagPayloadOnDisk == 0 {
		return
	}
	m.arena.release(r.payload)
	m.resident -= int(r.payloadLen)
	r.payload = 0
}
