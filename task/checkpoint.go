package task

import (
	"cmp"
	"math"
	"slices"

	"github.com/rowlock/rowlock/task/internal/container"
)

// A checkpoint brings the state file up to date with the machine. It can be large, so it is built
// in steps, between which entries are still applied:
//
//  1. Prepare encodes changed records in advance (checkpoint_record.go).
//  2. Freeze fixes the state that the checkpoint describes, and begins a new generation of changes.
//  3. Capture encodes the tasks of the frozen generation, a few at a time.
//  4. Frozen returns the checkpoint, which the machine's owner writes to the state file.
//  5. Shed evicts payloads that are now on disk, and Committed ends the checkpoint.
//
// A generation is the set of changes between two calls of Freeze. While the frozen generation is
// captured and written, new changes go to the current generation. A task of the frozen generation
// is captured before it changes again, so the checkpoint describes a single moment. For example,
// with tasks A and B, and with record.gen in the last two columns:
//
//	                                                    A  B
//	A and B change in generation 1                      1  1
//	Freeze: generation 1 is frozen, and 2 is current    1  1
//	B is about to change: touch captures the old B      1  2
//	Capture encodes A, and skips B                      0  2
//
// This checkpoint has A and the old B. The new B goes into the next checkpoint.
//
// In the state file, tasks are stored apart from everything else, such as queues and sessions,
// which is stored as Records. To evict a payload is to free its copy in memory once it is on disk.

// Record is a key and value to write to the state file. A nil Value deletes the key.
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

	// PayloadFrom, unless it is 0, is another task whose payload in the state file must be copied to
	// this new task, and Payload is then nil. A failure task gets the failed task's payload in this
	// way. The source task is also in the checkpoint, so its payload must be copied before the
	// checkpoint changes or deletes it.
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

	// versions has the encoded versions of records. Frozen puts the last of each in Records.
	versions container.Series[Record]
}

// dirtySet tracks the changes since the last Freeze, and the tasks that the frozen checkpoint has
// yet to capture.
//
// Apply continues while a checkpoint is captured, so a task could change between Freeze and its
// capture. To keep the checkpoint a consistent snapshot, touch captures a task of the frozen
// generation before its first change.
type dirtySet struct {
	// gen is the current generation. It alternates between 1 and 2, as only two exist at a time.
	gen   uint8
	bytes int // approximate size of the next checkpoint

	// The tasks that have changed in the current generation.
	tasks        []slot                 // a slot may have been freed or reused
	hashedCount  int                    // tasks[:hashedCount] have been included in the state hash
	changedAgain container.Series[slot] // tasks that changed again after they were hashed
	removed      []ID                   // tasks that are in the state file but no longer in memory
	reimported   []ID                   // imported tasks, which may be live although they are in removed

	// The other changes of the current generation.
	records       recordSet                // changed records whose current version is not in versions
	versions      container.Series[Record] // encoded records for the next checkpoint, oldest version first
	unprepared    int                      // changed records that remained after the last Prepare
	erased        []FinishedRef            // finished tasks that were deleted
	deletedQueues []HistoryTrim            // history trims for deleted queues

	// The checkpoint in progress.
	checkpoint    *Checkpoint                  // nil from Committed until the next Freeze
	frozenGen     uint8                        // generation being captured, or 0
	frozenTasks   []slot                       // tasks changed in that generation
	nextToCapture int                          // index of the next task in frozenTasks to capture
	captured      container.Series[TaskChange] // moved to checkpoint.Tasks by Frozen
	isComplete    bool                         // Frozen has completed the checkpoint
	leftToShed    int                          // Shed has yet to examine checkpoint.Tasks[:leftToShed]

	// dormant lists the checkpoint's tasks that sleep or wait for a signal, and are not due soon.
	// Shed evicts their payloads and journal values regardless of the memory budget.
	dormant []ID

	// The memory that copyBytes allocates from.
	chunk        []byte   // current chunk
	chunks       [][]byte // all chunks of this generation
	spareChunks  [][]byte // chunks for reuse
	frozenChunks [][]byte // chunks of the frozen generation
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
func (d *dirtySet) markRemoved(rec *record) {
	if rec.hasFlag(flagOnDisk) {
		d.removed = append(d.removed, rec.id)
	}
}

// copyBytes copies value into memory that stays unchanged until the generation is committed.
func (d *dirtySet) copyBytes(value []byte) []byte {
	if cap(d.chunk)-len(d.chunk) < len(value) {
		d.newChunk(len(value))
	}
	start := len(d.chunk)
	d.chunk = append(d.chunk, value...)
	return d.chunk[start:len(d.chunk):len(d.chunk)]
}

// newChunk replaces the current chunk with an empty one that has room for size bytes.
func (d *dirtySet) newChunk(size int) {
	switch last := len(d.spareChunks) - 1; {
	case size > encodeChunkSize:
		d.chunk = make([]byte, 0, size)
	case last >= 0:
		d.chunk = d.spareChunks[last][:0]
		d.spareChunks = d.spareChunks[:last]
	default:
		d.chunk = make([]byte, 0, encodeChunkSize)
	}
	d.chunks = append(d.chunks, d.chunk)
}

// touch marks a task as changed, so that the next checkpoint saves it and its part of the state
// hash is computed again. It must be called before any change to the task.
func (m *Machine) touch(slot slot, rec *record) {
	m.lastChanged = rec.id
	m.meter.noteTask(slot)

	// The frozen checkpoint needs the version from before this change.
	dirty := &m.dirty
	awaitsCapture := dirty.frozenGen != 0 && rec.gen == dirty.frozenGen
	if awaitsCapture {
		m.capture(rec)
	}

	// A task is in dirty.tasks only once per generation. If it has been hashed since it was added, a
	// further change needs another list to get it hashed again.
	hashedSinceChange := rec.gen == dirty.gen && !rec.hasFlag(flagNeedsRehash)
	if hashedSinceChange {
		dirty.changedAgain.Push(slot)
	}
	rec.flags |= flagNeedsRehash // after capture, which hashes the old version and clears the flag
	if rec.gen == dirty.gen {
		return
	}

	// This is the task's first change in the current generation.
	rec.gen = dirty.gen
	dirty.tasks = append(dirty.tasks, slot)
	dirty.bytes += recordOverhead
	if rec.cold != 0 { // the task has rarely used (cold) fields; see slab.go
		dirty.bytes += rec.cold.Size()
	}
	if !rec.hasFlag(flagPayloadOnDisk) || rec.payloadLen <= InlinePayload {
		dirty.bytes += int(rec.payloadLen)
	}
}

// DirtyBytes returns the approximate size of the next checkpoint.
func (m *Machine) DirtyBytes() int { return m.dirty.bytes }

// Freeze begins a checkpoint of the current state. It needs the write lock. The previous checkpoint
// must have been ended with Committed.
func (m *Machine) Freeze() {
	dirty := &m.dirty
	if dirty.checkpoint != nil {
		panic("task: Freeze before the last checkpoint was committed")
	}

	dirty.checkpoint = &Checkpoint{Deleted: dirty.erased, Bytes: dirty.bytes}
	dirty.isComplete = false
	m.encodeRest()
	dirty.checkpoint.versions = dirty.versions
	dirty.versions = container.Series[Record]{}

	m.freezeRemovals()
	m.freezeHistory()
	dirty.beginGeneration()
	m.observeTables()
}

// freezeRemovals passes the removed tasks to the new checkpoint. There may be millions, so they are
// not processed here: Frozen does that without the lock.
func (m *Machine) freezeRemovals() {
	checkpoint := m.dirty.checkpoint
	checkpoint.removed = m.dirty.removed

	// An imported task that is still live is rewritten instead of deleted.
	for _, id := range m.dirty.reimported {
		isLive := m.index.Get(id) != 0
		if !isLive {
			continue
		}
		if checkpoint.reimported == nil {
			checkpoint.reimported = map[ID]struct{}{}
		}
		checkpoint.reimported[id] = struct{}{}
	}
}

// freezeHistory moves the finished tasks and history trims of all queues to the new checkpoint.
func (m *Machine) freezeHistory() {
	checkpoint := m.dirty.checkpoint
	for queue := range m.allQueues() {
		if len(queue.recent) > 0 {
			chunk := HistoryChunk{Queue: queue.number, Tasks: queue.recent}
			checkpoint.History = append(checkpoint.History, chunk)
			queue.recent = nil
		}
		if queue.history.trimmed {
			queue.history.trimmed = false
			trim := HistoryTrim{Queue: queue.number, Before: queue.history.first}
			checkpoint.Trims = append(checkpoint.Trims, trim)
		}
	}

	checkpoint.Trims = append(checkpoint.Trims, m.dirty.deletedQueues...)
	m.dirty.deletedQueues = nil
	m.recent.freeze()
}

// beginGeneration makes the current generation the frozen one, and begins an empty one.
func (d *dirtySet) beginGeneration() {
	d.frozenGen = d.gen
	d.gen = 3 - d.gen // alternates between 1 and 2
	d.frozenTasks, d.tasks = d.tasks, d.frozenTasks[:0]
	d.nextToCapture = 0

	d.hashedCount = 0
	d.changedAgain = container.Series[slot]{}
	d.removed = nil
	d.reimported = nil
	d.erased = nil
	d.bytes = 0

	d.storeCurrentChunk()
	d.frozenChunks = d.chunks
	d.chunks = nil
	d.chunk = nil
}

// Capture encodes up to n of the frozen tasks and reports whether all are captured. It needs the
// write lock, which may be released between calls, because touch captures a task before Apply
// changes it.
func (m *Machine) Capture(n int) bool {
	dirty := &m.dirty
	for ; n > 0 && dirty.nextToCapture < len(dirty.frozenTasks); n-- {
		rec := m.tasks.At(dirty.frozenTasks[dirty.nextToCapture])
		dirty.nextToCapture++
		if rec.gen == dirty.frozenGen { // otherwise it has been captured already
			m.capture(rec)
		}
	}
	if dirty.nextToCapture < len(dirty.frozenTasks) {
		return false
	}

	dirty.frozenGen = 0
	if cap(dirty.frozenTasks) > maxSpareSlots {
		dirty.frozenTasks = nil
		dirty.nextToCapture = 0
	}
	return true
}

// capture encodes a task of the frozen generation.
func (m *Machine) capture(rec *record) {
	dirty := &m.dirty
	m.scratch = m.appendTask(m.scratch[:0], rec)
	m.setHash(rec, m.scratch)

	// The copies must be released with the frozen checkpoint, so copyBytes is switched to the frozen
	// generation's chunks while it makes them.
	currentChunk := dirty.chunk
	currentChunks := dirty.chunks
	dirty.chunk = dirty.lastFrozenChunk()
	dirty.chunks = dirty.frozenChunks
	change := TaskChange{ID: rec.id}
	change.Record = dirty.copyBytes(m.scratch)
	switch {
	case rec.payloadLen == 0:
	case rec.hasFlag(flagPayloadOnDisk):
		change.KeepPayload = true
	case rec.payload == 0: // a failure task whose payload is still that of the failed task
		change.PayloadFrom = m.coldOf(rec).failure.ID
	default:
		change.Payload = dirty.copyBytes(m.arena.Get(rec.payload, int(rec.payloadLen)))
	}
	dirty.storeCurrentChunk()
	dirty.frozenChunks = dirty.chunks
	dirty.chunk = currentChunk
	dirty.chunks = currentChunks

	rec.flags |= flagOnDisk
	if rec.payloadLen > 0 {
		rec.flags |= flagPayloadOnDisk
	}
	if rec.hasFlag(flagJournal) && m.isDormant(rec) {
		dirty.dormant = append(dirty.dormant, rec.id)
	}
	rec.gen = 0 // the task has no uncaptured change
	dirty.captured.Push(change)
}

// lastFrozenChunk returns the frozen generation's current chunk.
func (d *dirtySet) lastFrozenChunk() []byte {
	if n := len(d.frozenChunks); n > 0 {
		return d.frozenChunks[n-1]
	}
	return nil
}

// storeCurrentChunk stores d.chunk as the last element of d.chunks. Appending to d.chunk does not
// update the length of that element, so this is needed before d.chunk is replaced by another
// generation's chunk.
func (d *dirtySet) storeCurrentChunk() {
	if n := len(d.chunks); n > 0 {
		d.chunks[n-1] = d.chunk
	}
}

// Frozen returns the captured checkpoint. It stays valid, and may be read without a lock, until
// Committed.
func (m *Machine) Frozen() *Checkpoint {
	dirty := &m.dirty
	if dirty.checkpoint == nil || dirty.frozenGen != 0 {
		panic("task: Frozen without a captured checkpoint")
	}
	if !dirty.isComplete {
		dirty.completeCheckpoint()
	}
	return dirty.checkpoint
}

// completeCheckpoint fills in the tasks and records of the captured checkpoint, in their final order.
func (d *dirtySet) completeCheckpoint() {
	checkpoint := d.checkpoint
	tasks := make([]TaskChange, 0, d.captured.Len()+len(checkpoint.removed))
	for i := range d.captured.Len() {
		tasks = append(tasks, *d.captured.At(i))
	}
	d.captured = container.Series[TaskChange]{}

	for _, id := range checkpoint.removed {
		if _, isLive := checkpoint.reimported[id]; !isLive {
			tasks = append(tasks, TaskChange{ID: id})
		}
	}
	checkpoint.removed = nil
	checkpoint.reimported = nil

	checkpoint.Records = lastVersions(&checkpoint.versions)
	checkpoint.versions = container.Series[Record]{}

	slices.SortFunc(tasks, func(a, b TaskChange) int { return cmp.Compare(a.ID, b.ID) })
	checkpoint.Tasks = tasks
	d.leftToShed = len(tasks)
	d.isComplete = true
}

// Shed evicts payloads that the frozen checkpoint has made durable, until the cached bytes are
// within payloadBudget. The newest tasks are evicted first, because they are leased last. Dormant
// tasks are evicted regardless of the budget.
//
// Shed examines up to n tasks and reports whether it is done. It needs the write lock, which may be
// released between calls.
func (m *Machine) Shed(payloadBudget, n int) bool {
	dirty := &m.dirty
	for ; len(dirty.dormant) > 0; n-- {
		if n == 0 {
			return false
		}
		m.journals.evictDormant(m, dirty.dormant[0])
		dirty.dormant = dirty.dormant[1:]
	}
	dirty.dormant = nil

	for ; dirty.leftToShed > 0 && m.resident > payloadBudget; n-- {
		if n == 0 {
			return false
		}
		dirty.leftToShed--
		if change := &dirty.checkpoint.Tasks[dirty.leftToShed]; len(change.Payload) > 0 {
			m.evictPayload(change.ID)
		}
	}
	return true
}

// Committed tells the machine that the frozen checkpoint is durable. The checkpoint's history is
// read from disk from now on, and any eviction that Shed has not done is completed. It needs the
// write lock.
func (m *Machine) Committed(payloadBudget int) {
	dirty := &m.dirty
	m.Shed(payloadBudget, math.MaxInt)
	m.evictResults(dirty.checkpoint.Records)
	m.journals.evictValues(m, dirty.checkpoint.Records, payloadBudget)

	dirty.checkpoint = nil
	m.recent.clearFrozen()

	for _, chunk := range dirty.frozenChunks {
		if cap(chunk) == encodeChunkSize && len(dirty.spareChunks) < maxSpareChunks {
			dirty.spareChunks = append(dirty.spareChunks, chunk)
		}
	}
	dirty.frozenChunks = nil
}

// evictPayload releases the memory of a task's payload, if the task is live and its payload is on
// disk.
func (m *Machine) evictPayload(id ID) {
	slot := m.index.Get(id)
	if slot == 0 {
		return
	}
	rec := m.tasks.At(slot)
	inMemory := rec.payload != 0
	if !inMemory || !rec.hasFlag(flagPayloadOnDisk) {
		return
	}

	m.arena.Release(rec.payload)
	m.resident -= int(rec.payloadLen)
	rec.payload = 0
}
