package task

import (
	"cmp"
	"math"
	"slices"
)

// Record is a record to write. A nil Value deletes it.
type Record struct {
	Kind  Kind
	Key   []byte
	Value []byte
}

// TaskChange is a live task to write. A nil Record deletes it.
type TaskChange struct {
	ID          ID
	Record      []byte
	Payload     []byte
	KeepPayload bool // the payload on disk is unchanged, and Payload is nil
	// PayloadFrom, unless it is 0, is the task whose payload in the state file must be copied to this
	// new task. Payload is then nil. That task is also in the checkpoint, so the payload must be
	// copied before the checkpoint changes it.
	PayloadFrom ID
}

// Finished is a task that has entered the history.
type Finished struct {
	ID       ID
	Sequence uint64 // in its queue's history
	Record   []byte // without the payload; see StoredRecord
	Payload  []byte
	// PayloadOnDisk means that Payload is nil, and the payload must be moved from the task's live
	// record in the state file.
	PayloadOnDisk bool
	// PayloadFrom, unless it is 0, is the task from whose live record the payload must be copied
	// instead; see TaskChange.PayloadFrom.
	PayloadFrom ID

	missing *missingValues // nil if Record is complete
}

// HistoryChunk is a run of finished tasks of one queue, with consecutive sequences.
type HistoryChunk struct {
	Queue uint32
	Tasks []Finished
}

// HistoryTrim drops the history of a queue below a sequence.
type HistoryTrim struct {
	Queue  uint32
	Before uint64
}

// Checkpoint holds all changes since the previous checkpoint. Writing it to the state file
// atomically makes the file equal to the machine at the time of Freeze.
//
// Invariant: the slices stay valid and unchanged until Machine.Committed.
type Checkpoint struct {
	Records []Record       // by kind and key
	Tasks   []TaskChange   // by ascending ID
	History []HistoryChunk // by queue and sequence
	Trims   []HistoryTrim
	Deleted []FinishedRef // finished tasks that were deleted
	Bytes   int           // approximate size to write

	removed    []ID // Frozen adds these to Tasks as deletions, unless they are in reimported
	reimported map[ID]struct{}
	versions   series[Record] // encoded versions of records; Frozen puts the last version of each in Records
}

// dirtySet tracks the changes since the last Freeze, and the tasks that the frozen checkpoint has
// yet to capture.
//
// Apply continues while a checkpoint is captured, so a task could change between Freeze and its
// capture. To keep the checkpoint a consistent snapshot, touch captures a task of the frozen
// generation before its first change.
type dirtySet struct {
	gen           uint8          // current generation; alternates between 1 and 2, as only two exist at a time
	tasks         []slot         // tasks changed in this generation; a slot may have been freed or reused
	hashed        int            // length of the prefix of tasks that has been hashed
	changedAgain  series[slot]   // tasks that changed again after they were hashed
	removed       []ID           // tasks that are in the state file but no longer in memory
	reimported    []ID           // imported tasks, which may be live although they are in removed
	records       recordSet      // changed records whose current version is not in versions
	versions      series[Record] // encoded records for the next checkpoint, oldest version first
	unprepared    int            // changed records that remained after the last Prepare
	erased        []FinishedRef
	deletedQueues []HistoryTrim // history trims for deleted queues
	bytes         int           // approximate size of the next checkpoint

	frozenGen uint8 // generation being captured, or 0
	frozen    []slot
	next      int // index of the next task in frozen to capture
	cp        *Checkpoint
	captured  series[TaskChange] // moved to cp.Tasks by Frozen
	sorted    bool
	unshed    int  // number of leading tasks in cp that Shed has not examined yet
	dormant   []ID // cp's tasks whose payloads and values leave memory regardless of the budget

	chunk  []byte   // current chunk of copyBytes
	chunks [][]byte // all chunks of this generation
	spare  [][]byte // chunks for reuse
	old    [][]byte // chunks of the frozen generation
}

const (
	// encodeChunkSize is the unit in which memory for encoded records is allocated.
	encodeChunkSize = 1 << 20
	// maxSpareChunks is how many chunks are kept for the next generation.
	maxSpareChunks = 1
	// maxSpareSlots is the largest list of changed tasks or records whose memory is reused by the
	// next generation.
	maxSpareSlots = 1 << 16
	// recordOverhead approximates the size of a live task in a checkpoint, without its payload.
	recordOverhead = 96
)

func newDirtySet() dirtySet {
	return dirtySet{gen: 1, records: newRecordSet(), unprepared: math.MaxInt}
}

// markRemoved records that a task has left memory.
func (d *dirtySet) markRemoved(r *record) {
	if r.flags&flagOnDisk != 0 {
		d.removed = append(d.removed, r.id)
	}
}

// copyBytes copies v into memory that stays unchanged until the generation is committed.
func (d *dirtySet) copyBytes(v []byte) []byte {
	if cap(d.chunk)-len(d.chunk) < len(v) {
		d.newChunk(len(v))
	}
	n := len(d.chunk)
	d.chunk = append(d.chunk, v...)
	return d.chunk[n:len(d.chunk):len(d.chunk)]
}

func (d *dirtySet) newChunk(n int) {
	switch last := len(d.spare) - 1; {
	case n > encodeChunkSize:
		d.chunk = make([]byte, 0, n)
	case last >= 0:
		d.chunk, d.spare = d.spare[last][:0], d.spare[:last]
	default:
		d.chunk = make([]byte, 0, encodeChunkSize)
	}
	d.chunks = append(d.chunks, d.chunk)
}

// touch marks a task for saving and rehashing. It must be called before any change to the task.
func (m *Machine) touch(s slot, r *record) {
	m.lastChanged = r.id
	m.meter.noteTask(s)
	d := &m.dirty
	if d.frozenGen != 0 && r.gen == d.frozenGen {
		m.capture(r)
	}
	if r.gen == d.gen && r.flags&flagRehash == 0 { // the task has been hashed since its first change
		d.changedAgain.push(s)
	}
	r.flags |= flagRehash // after capture, which hashes the old version and clears the flag
	if r.gen == d.gen {
		return
	}
	r.gen = d.gen
	d.tasks = append(d.tasks, s)
	d.bytes += recordOverhead
	if r.cold != 0 {
		d.bytes += m.arena.size(r.cold)
	}
	if r.flags&flagPayloadOnDisk == 0 || r.payloadLen <= InlinePayload {
		d.bytes += int(r.payloadLen)
	}
}

// DirtyBytes returns the approximate size of the next checkpoint.
func (m *Machine) DirtyBytes() int { return m.dirty.bytes }

// Freeze begins a checkpoint of the current state. It needs the write lock. The previous checkpoint
// must have been ended with Committed.
func (m *Machine) Freeze() {
	d := &m.dirty
	if d.cp != nil {
		panic("task: Freeze before the last checkpoint was committed")
	}
	d.cp = &Checkpoint{Deleted: d.erased, Bytes: d.bytes}
	d.sorted = false
	m.encodeRest()
	d.cp.versions, d.versions = d.versions, series[Record]{}
	d.cp.removed = d.removed // there may be millions, so Frozen processes them without the lock
	for _, id := range d.reimported {
		if m.index.get(id) != 0 { // the task is rewritten instead of deleted
			if d.cp.reimported == nil {
				d.cp.reimported = map[ID]struct{}{}
			}
			d.cp.reimported[id] = struct{}{}
		}
	}
	for q := range m.allQueues() {
		if len(q.recent) > 0 {
			d.cp.History = append(d.cp.History, HistoryChunk{Queue: q.number, Tasks: q.recent})
			q.recent = nil
		}
		if q.history.trimmed {
			q.history.trimmed = false
			d.cp.Trims = append(d.cp.Trims, HistoryTrim{Queue: q.number, Before: q.history.first})
		}
	}
	d.cp.Trims = append(d.cp.Trims, d.deletedQueues...)
	d.deletedQueues = nil
	m.recent.freeze()
	d.frozen, d.tasks = d.tasks, d.frozen[:0]
	d.next = 0
	d.hashed, d.changedAgain = 0, series[slot]{}
	d.frozenGen = d.gen
	d.gen = 3 - d.gen
	d.removed = nil
	d.reimported = nil
	d.erased = nil
	d.bytes = 0
	d.keepLast()
	d.old = d.chunks
	d.chunks = nil
	d.chunk = nil
}

// Capture encodes up to n of the frozen tasks and reports whether all are captured. It needs the
// write lock, which may be released between calls, because touch captures a task before Apply
// changes it.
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
	chunk, chunks := d.chunk, d.chunks // allocate from the frozen generation's chunks
	d.chunk, d.chunks = d.last(), d.old
	c.Record = d.copyBytes(m.scratch)
	switch {
	case r.payloadLen == 0:
	case r.flags&flagPayloadOnDisk != 0:
		c.KeepPayload = true
	case r.payload == 0:
		c.PayloadFrom = m.coldOf(r).failure.ID
	default:
		c.Payload = d.copyBytes(m.arena.get(r.payload, int(r.payloadLen)))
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

// last returns the frozen generation's current chunk.
func (d *dirtySet) last() []byte {
	if n := len(d.old); n > 0 {
		return d.old[n-1]
	}
	return nil
}

// keepLast saves the length of the current chunk in chunks.
func (d *dirtySet) keepLast() {
	if n := len(d.chunks); n > 0 {
		d.chunks[n-1] = d.chunk
	}
}

// Frozen returns the captured checkpoint. It stays valid, and may be read without a lock, until
// Committed.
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
			if _, back := d.cp.reimported[id]; !back {
				d.cp.Tasks = append(d.cp.Tasks, TaskChange{ID: id})
			}
		}
		d.cp.removed, d.cp.reimported = nil, nil
		d.cp.Records, d.cp.versions = lastVersions(&d.cp.versions), series[Record]{}
		slices.SortFunc(d.cp.Tasks, func(a, b TaskChange) int { return cmp.Compare(a.ID, b.ID) })
		d.sorted, d.unshed = true, len(d.cp.Tasks)
	}
	return d.cp
}

// Shed evicts payloads that the frozen checkpoint has made durable, until the cached bytes are
// within payloadBudget. The newest tasks are evicted first, because they are leased last. Dormant
// tasks are evicted regardless of the budget.
//
// Shed examines up to n tasks and reports whether it is done. It needs the write lock, which may be
// released between calls.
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

// Committed tells the machine that the frozen checkpoint is durable. The checkpoint's history is
// read from disk from now on, and any eviction that Shed has not done is completed. It needs the
// write lock.
func (m *Machine) Committed(payloadBudget int) {
	d := &m.dirty
	m.Shed(payloadBudget, math.MaxInt)
	m.evictResults(d.cp.Records)
	m.evictValues(d.cp.Records, payloadBudget)
	d.cp = nil
	m.recent.committed()
	for _, c := range d.old {
		if cap(c) == encodeChunkSize && len(d.spare) < maxSpareChunks {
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
