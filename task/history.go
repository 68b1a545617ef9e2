package task

import (
	"cmp"

	"github.com/rowlock/rowlock/task/internal/container"
	"github.com/rowlock/rowlock/task/internal/wire"
)

// A task that finishes leaves memory and joins its queue's history, where it gets the next sequence
// number. The history is in the state file. In memory, a queue keeps only the totals of consecutive
// tasks, in blocks. Retention drops the oldest block by advancing a watermark, without visiting its
// tasks.
//
// The watermark is the lowest sequence number that is still readable. An unfinished batch needs the
// results of its tasks, so it holds the blocks that contain them: a held block may outlast the
// retention, within limits.
//
// This file has archive, which adds a task, enforceRetention, which applies the limits, and the
// deletion of single tasks. history_view.go reads the tasks that have not reached the state file
// yet.

// history is the in-memory accounting of a queue's finished tasks: their number, size and age, in
// blocks. The tasks themselves are on disk. Tasks below the watermark are no longer readable.
//
// For example, with first = 101 and next = 221:
//
//	sequences:  1 to 100 | 101 to 150 | 151 to 200 | 201 to 220
//	            dropped    blocks[0]    blocks[1]    blocks[2], the open block
//
// The next task to finish gets the sequence 221. Dropping blocks[0] sets first to 151.
type history struct {
	first   uint64         // the watermark: the oldest sequence that is kept
	next    uint64         // the sequence of the next task that finishes
	bytes   uint64         // the size of the tasks in blocks
	blocks  []historyBlock // oldest first; new tasks join the last one, the open block
	trimmed bool           // the watermark moved since the last Freeze

	// alarmAt is the time of the alarm that will next enforce the retention, or 0 if there is none.
	// It is at or before the oldest block's deadline. Obsolete alarms of the queue may still be
	// pending; handleRetentionAlarm recognizes the current one by this time.
	alarmAt Time

	// erasedRanges has the sequences of the most recently deleted tasks, so that a repeated
	// deletion is recognized. It is used from levelEraseOnce on.
	erasedRanges []sequenceRange

	// corrections are changes to the times of finished tasks, oldest first. The stored records are
	// never rewritten, so readers apply these changes.
	corrections []historyCorrection

	// holds is a heap of the oldest sequence that each unfinished batch needs.
	holds container.IndexedHeap[*resultHold, bySequence]
}

// historyBlock is a run of finished tasks that is dropped as a whole.
type historyBlock struct {
	count uint64
	bytes uint64
	start Time // when its first task finished
	last  Time // when its last task finished
}

const (
	// maxBlockTasks and maxBlockBytes limit a block, and thus how far the history can exceed its
	// retention by count and size.
	maxBlockTasks = 4096
	maxBlockBytes = 1 << 20
	// blockParts limits a block to about 1/blockParts of the retention age or count, because history
	// is dropped one block at a time.
	blockParts = 16
	// heldBlockParts limits the number of small blocks while an unfinished batch keeps a history from
	// being trimmed. Beyond this number, new blocks are made larger. A short retention makes tiny
	// blocks, which would otherwise accumulate in the queue's record.
	heldBlockParts = 256
)

func newHistory() history { return history{first: 1, next: 1} }

// finishedOverhead approximates the size of a finished task on disk, without its record and
// payload.
const finishedOverhead = 16

// archive appends a task that is finishing to its queue's history.
func (m *Machine) archive(rec *record, to State, worker string, result []byte) {
	queue := m.queueOf(rec)
	if to == Completed {
		queue.completed++
		m.noteCompletion(rec, queue)
	} else {
		queue.cancelled++
	}

	// Encode the task into memory that stays valid until the next checkpoint has written it. Journal
	// values that are only on disk are listed in finished.missing, and are added by that write.
	finished := Finished{ID: rec.id, Sequence: queue.history.next}
	encoded := m.appendFinished(m.scratch[:0], rec, queue, to, worker, result)
	m.scratch, finished.missing = m.keepValues(encoded, rec)
	finished.Record = m.dirty.copyBytes(m.scratch)

	switch {
	case rec.payload != 0:
		finished.Payload = m.dirty.copyBytes(m.arena.Get(rec.payload, int(rec.payloadLen)))
	case rec.payloadLen > 0:
		finished.PayloadOnDisk = true

		// If the payload is not stored under this task's ID either, this is a failure task that still
		// uses the payload of the failed task.
		storedUnderOwnID := rec.flags&flagPayloadOnDisk != 0
		if !storedUnderOwnID {
			finished.PayloadFrom = m.coldOf(rec).failure.ID
		}
	}

	// Until a checkpoint has written the task, readers find it in memory through m.recent.
	// holdResult notes the task's sequence, so it must precede addToOpenBlock, which advances the
	// sequence.
	size := uint64(finished.recordBytes() + int(rec.payloadLen) + finishedOverhead)
	queue.recent = append(queue.recent, finished)
	m.recent.add(rec.id, recentRef{queue: queue.number, seq: finished.Sequence})
	m.dirty.bytes += int(size)
	m.batches.holdResult(m, rec, queue)
	m.addToOpenBlock(queue, size)

	m.enforceRetention(queue)
	for _, quota := range queue.quotas {
		quota.trimHistory(m, queue)
	}
}

// addToOpenBlock counts one more finished task of the given size.
func (m *Machine) addToOpenBlock(queue *queue, size uint64) {
	history := &queue.history
	history.next++
	history.bytes += size
	addUse(queue.quotas, QuotaUse{HistoryBytes: size})

	if n := len(history.blocks); n == 0 || m.blockIsFull(queue, &history.blocks[n-1]) {
		history.blocks = append(history.blocks, historyBlock{start: m.now})
	}
	block := &history.blocks[len(history.blocks)-1]
	block.count++
	block.bytes += size
	block.last = m.now

	if history.alarmAt == 0 {
		m.armRetention(queue)
	}
}

// blockIsFull reports whether the next finished task starts a new block.
func (m *Machine) blockIsFull(queue *queue, block *historyBlock) bool {
	history := &queue.history
	limit := uint64(maxBlockTasks)
	span := queue.retentionAge() / blockParts
	if len(history.blocks) >= heldBlockParts && history.oldestIsHeld() {
		span = max(span, MaxResultHoldAge/heldBlockParts)
	} else if retained := queue.settings.RetentionTasks; retained > 0 {
		limit = min(limit, max(retained/blockParts, 1))
	}
	isOld := m.now-block.start >= span
	return block.count >= limit || block.bytes >= queue.blockBytes() || isOld
}

func (q *queue) retentionAge() Duration {
	return cmp.Or(q.settings.RetentionAge, defaultRetentionAge)
}

// historyLimit returns the limit on the size of a history with these settings, or 0 if it has none.
// The default limit applies only up to the default age, so that it does not cut short a retention
// that a user chose.
func (m *Machine) historyLimit(s *QueueSettings) uint64 {
	if m.level >= levelLongRetention && s.RetentionAge > defaultRetentionAge {
		return s.RetentionBytes
	}
	return cmp.Or(s.RetentionBytes, m.bounds.historyBytes)
}

// enforceRetention advances the watermark past the blocks that exceed the retention by age, count
// or size. It drops nothing while the cluster is suspended after a restore.
func (m *Machine) enforceRetention(queue *queue) {
	history := &queue.history
	for len(history.blocks) > 0 && !m.isClusterSuspended() && m.exceedsRetention(queue) {
		m.dropOldestBlock(queue)
	}

	if len(history.blocks) > 0 && history.alarmAt == 0 {
		m.armRetention(queue)
	}
}

// exceedsRetention reports whether the oldest block of a queue's history is to be dropped. The
// history must have a block.
func (m *Machine) exceedsRetention(queue *queue) bool {
	history := &queue.history
	if queue.retentionDeadline() <= m.now {
		return true
	}
	if len(history.blocks) == 1 {
		return false // the open block is dropped only by age
	}

	// A block that an unfinished batch holds is exempt from the limit on the count, and may exceed
	// the limit on the size by bounds.heldBytes.
	maxBytes := m.historyLimit(&queue.settings)
	tooLarge := maxBytes != 0 && history.bytes > maxBytes
	if history.oldestIsHeld() {
		return tooLarge && history.bytes-maxBytes > m.bounds.heldBytes
	}

	maxTasks := queue.settings.RetentionTasks
	remaining := history.next - history.first - history.blocks[0].count
	return tooLarge || (maxTasks > 0 && remaining >= maxTasks)
}

func (m *Machine) dropOldestBlock(queue *queue) {
	history := &queue.history
	block := &history.blocks[0]
	history.first += block.count
	history.bytes -= block.bytes
	addUse(queue.quotas, QuotaUse{HistoryBytes: block.bytes}.Negated())

	history.blocks = history.blocks[1:]
	history.trimmed = true
	m.touchQueue(queue)
}

// retentionDeadline returns when the oldest block expires.
func (q *queue) retentionDeadline() Time {
	at := after(q.history.blocks[0].last, q.retentionAge())
	if q.history.oldestIsHeld() {
		return after(at, MaxResultHoldAge)
	}
	return at
}

// armRetention sets the alarm for the deadline of the oldest block.
func (m *Machine) armRetention(queue *queue) {
	queue.history.alarmAt = queue.retentionDeadline()
	m.alarms.Push(alarm{at: queue.history.alarmAt, kind: alarmRetention, id: uint64(queue.number)})
}

// invalidateRetentionAlarm invalidates a queue's retention alarm if, after a change of retention,
// the alarm may fire too late. The next call of enforceRetention sets a new alarm.
func (m *Machine) invalidateRetentionAlarm(queue *queue) {
	history := &queue.history
	isStable := m.level >= levelStableRetentionAlarm
	if !isStable || len(history.blocks) == 0 || queue.retentionDeadline() < history.alarmAt {
		history.alarmAt = 0
	}
}

// handleRetentionAlarm drops expired history.
//
// Alarms are not stored, so members can have different ones: a restarted member has its alarm
// exactly at the oldest block's deadline, and another member may still have an earlier one. A Tick
// handles only a limited number of alarms, in order of time. If the earlier alarm dropped the
// block, the two members could drop it in different Ticks, and their states would differ. An alarm
// that precedes the deadline is therefore set again for the deadline, even if both times have
// passed.
func (m *Machine) handleRetentionAlarm(queue *queue, firedAt Time) {
	history := &queue.history
	if m.level >= levelStableRetentionAlarm {
		if firedAt != history.alarmAt {
			return
		}
		if len(history.blocks) > 0 && queue.retentionDeadline() > firedAt {
			m.armRetention(queue)
			return
		}
	}

	history.alarmAt = 0
	m.enforceRetention(queue)
}

// eraseFinished deletes a finished task, whether it is on disk or still in memory.
func (m *Machine) eraseFinished(queue *queue, finished FinishedRef) {
	m.dirty.erased = append(m.dirty.erased, finished)
	m.recent.erase(finished.ID)
	queue.deleted++
	m.touchQueue(queue)
}

// recentRef locates a finished task that is not yet committed to disk.
type recentRef struct {
	queue uint32
	seq   uint64
}

// recentIndex tracks the history changes that are not yet on disk: newly finished tasks and
// deletions. It keeps the changes since the last Freeze apart from those in the frozen checkpoint.
type recentIndex struct {
	current, frozen      map[ID]recentRef
	erased, erasedFrozen map[ID]struct{}
}

func newRecentIndex() recentIndex {
	return recentIndex{
		current:      map[ID]recentRef{},
		frozen:       map[ID]recentRef{},
		erased:       map[ID]struct{}{},
		erasedFrozen: map[ID]struct{}{},
	}
}

func (x *recentIndex) add(id ID, ref recentRef) { x.current[id] = ref }

func (x *recentIndex) erase(id ID) {
	delete(x.current, id)
	delete(x.frozen, id)
	x.erased[id] = struct{}{}
}

func (x *recentIndex) get(id ID) (recentRef, bool) {
	if ref, ok := x.current[id]; ok {
		return ref, true
	}
	ref, ok := x.frozen[id]
	return ref, ok
}

// freeze moves the current changes to the frozen checkpoint. The maps that it swaps in were emptied
// by clearFrozen.
func (x *recentIndex) freeze() {
	x.current, x.frozen = x.frozen, x.current
	x.erased, x.erasedFrozen = x.erasedFrozen, x.erased
}

// clearFrozen forgets the changes of the frozen checkpoint, which the state file has.
func (x *recentIndex) clearFrozen() {
	clear(x.frozen)
	clear(x.erasedFrozen)
}

// sequenceRange is the half-open range [first, next) of history sequences.
type sequenceRange struct{ first, next uint64 }

// maxErased is how many ranges of deleted tasks a queue remembers.
const maxErased = 1024

// recordErasure records the deletion of a finished task, and returns false for a duplicate.
// Remembering only recent deletions is enough: a proposer looks the task up first, so a duplicate
// arises only from a deletion that is applied between that lookup and the proposer's command.
func (h *history) recordErasure(sequence uint64) bool {
	for _, erased := range h.erasedRanges {
		if erased.first <= sequence && sequence < erased.next {
			return false
		}
	}

	// Bulk operations delete consecutive sequences, which extend the last range.
	if n := len(h.erasedRanges); n > 0 && h.erasedRanges[n-1].next == sequence {
		h.erasedRanges[n-1].next++
		return true
	}

	if len(h.erasedRanges) == maxErased {
		h.erasedRanges = append(h.erasedRanges[:0], h.erasedRanges[1:]...)
	}
	h.erasedRanges = append(h.erasedRanges, sequenceRange{first: sequence, next: sequence + 1})
	return true
}

func (h *history) appendErased(b []byte) []byte {
	b = wire.AppendUint(b, uint64(len(h.erasedRanges)))
	for _, erased := range h.erasedRanges {
		b = wire.AppendUint(b, erased.first)
		b = wire.AppendUint(b, erased.next-erased.first)
	}
	return b
}

func (h *history) readErased(r *reader) {
	h.erasedRanges = make([]sequenceRange, r.UintMax(maxErased))
	for i := range h.erasedRanges {
		first := r.Uint()
		length := r.Uint()
		erased := sequenceRange{first: first, next: first + length}
		h.erasedRanges[i] = erased
		if erased.first >= erased.next || erased.next > h.next {
			r.Fail()
		}
	}
}

// Headline holds the leading fields of a finished task's record. Kind aliases the record.
type Headline struct {
	ID       ID
	State    State
	Priority uint8
	Kind     string
}

// ReadHeadline decodes only the start of a history record, which is enough for a search to reject
// most records.
func ReadHeadline(b []byte) (headline Headline, err error) {
	r := newReader(b)
	if r.Byte() != recordVersion {
		return headline, wire.ErrCorrupt
	}

	headline.State = State(r.ByteMax(byte(stateCount - 1)))
	r.Byte() // reason
	headline.Priority = r.Byte()
	r.Byte() // worker deaths
	r.Byte() // maximum worker deaths
	headline.ID = ID(r.Uint())
	r.Uint() // queue number
	r.Uint() // history sequence
	r.Text() // queue name
	headline.Kind = r.Text()

	if r.Failed() || !headline.State.Finished() {
		return headline, wire.ErrCorrupt
	}
	return headline, nil
}
