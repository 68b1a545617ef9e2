package task

// history is the in-memory accounting of a queue's finished tasks: their number, size and age, in
// blocks. The tasks themselves are on disk. Tasks below the watermark are no longer readable.
type history struct {
	first   uint64 // the watermark: the oldest sequence that is kept
	next    uint64 // the sequence of the next task that finishes
	bytes   uint64
	blocks  []historyBlock  // the last one is open
	erased  []sequenceRange // most recent deletions; from levelEraseOnce on
	armed   Time            // time of the valid retention alarm, at or before the oldest block's deadline, or 0
	trimmed bool            // the watermark moved since the last Freeze

	corrections []historyCorrection // oldest first

	holds indexed[*resultHold, bySequence] // of unfinished batches
}

// historyBlock is a run of finished tasks that is dropped as a whole.
type historyBlock struct {
	count uint64
	bytes uint64
	start Time
	last  Time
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

// finishedOverhead approximates the size of a finished task on disk, without its record and payload.
const finishedOverhead = 16

// archive appends a task that is finishing to its queue's history.
func (m *Machine) archive(r *record, to State, worker string, result []byte) {
	q := m.queueOf(r)
	if to == Completed {
		q.completed++
		m.noteCompletion(r, q)
	} else {
		q.cancelled++
	}
	f := Finished{ID: r.id, Sequence: q.history.next}
	m.scratch, f.missing = m.keepValues(m.appendFinished(m.scratch[:0], r, q, to, worker, result), r)
	f.Record = m.dirty.copyBytes(m.scratch)
	switch {
	case r.payload != 0:
		f.Payload = m.dirty.copyBytes(m.arena.get(r.payload, int(r.payloadLen)))
	case r.payloadLen > 0:
		f.PayloadOnDisk = true
		if r.flags&flagPayloadOnDisk == 0 {
			f.PayloadFrom = m.coldOf(r).failure.ID
		}
	}
	size := uint64(f.recordBytes() + int(r.payloadLen) + finishedOverhead)
	q.recent = append(q.recent, f)
	m.recent.add(r.id, recentRef{queue: q.number, seq: f.Sequence})
	m.dirty.bytes += int(size)
	m.holdResult(r, q)
	m.enterBlock(q, size)
	m.retain(q)
	for _, quota := range q.quotas {
		m.trimHistory(quota, q)
	}
}

// enterBlock counts one more finished task of the given size.
func (m *Machine) enterBlock(q *queue, size uint64) {
	h := &q.history
	h.next++
	h.bytes += size
	addUse(q.quotas, QuotaUse{HistoryBytes: size})
	if n := len(h.blocks); n == 0 || m.blockIsFull(q, &h.blocks[n-1]) {
		h.blocks = append(h.blocks, historyBlock{start: m.now})
	}
	b := &h.blocks[len(h.blocks)-1]
	b.count++
	b.bytes += size
	b.last = m.now
	if h.armed == 0 {
		m.armRetention(q)
	}
}

func (m *Machine) blockIsFull(q *queue, b *historyBlock) bool {
	limit, span := uint64(maxBlockTasks), q.retentionAge()/blockParts
	if h := &q.history; len(h.blocks) >= heldBlockParts && h.oldestIsHeld() {
		span = max(span, MaxResultHoldAge/heldBlockParts)
	} else if n := q.settings.RetentionTasks; n > 0 {
		limit = min(limit, max(n/blockParts, 1))
	}
	return b.count >= limit || b.bytes >= q.blockBytes() || m.now-b.start >= span
}

func (q *queue) retentionAge() Duration {
	return first(q.settings.RetentionAge, defaultRetentionAge)
}

// retain advances the watermark past the blocks that exceed the retention by age, count or size.
func (m *Machine) retain(q *queue) {
	h, s := &q.history, &q.settings
	maxBytes := first(s.RetentionBytes, defaultRetentionBytes)
	for len(h.blocks) > 0 && !m.suspended() {
		b := &h.blocks[0]
		old := q.retentionDeadline() <= m.now
		spare := len(h.blocks) > 1
		many := spare && s.RetentionTasks > 0 && h.next-h.first-b.count >= s.RetentionTasks
		large := spare && h.bytes > maxBytes
		if h.oldestIsHeld() {
			many, large = false, large && h.bytes-maxBytes > m.bounds.heldBytes
		}
		if !old && !many && !large {
			break
		}
		m.dropOldestBlock(q)
	}
	if len(h.blocks) > 0 && h.armed == 0 {
		m.armRetention(q)
	}
}

func (m *Machine) dropOldestBlock(q *queue) {
	h := &q.history
	b := &h.blocks[0]
	h.first += b.count
	h.bytes -= b.bytes
	addUse(q.quotas, QuotaUse{HistoryBytes: b.bytes}.Negated())
	h.blocks = h.blocks[1:]
	h.trimmed = true
	m.touchQueue(q)
}

// retentionDeadline returns when the oldest block expires.
func (q *queue) retentionDeadline() Time {
	at := after(q.history.blocks[0].last, q.retentionAge())
	if q.history.oldestIsHeld() {
		return after(at, MaxResultHoldAge)
	}
	return at
}

func (m *Machine) armRetention(q *queue) {
	q.history.armed = q.retentionDeadline()
	m.alarms.push(alarm{at: q.history.armed, kind: alarmRetention, id: uint64(q.number)})
}

// rearmRetention invalidates a queue's retention alarm if, after a change of retention, the alarm
// may fire too late. The next call of retain sets a new alarm.
func (m *Machine) rearmRetention(q *queue) {
	if h := &q.history; m.level < levelStableRetentionAlarm || len(h.blocks) == 0 || q.retentionDeadline() < h.armed {
		h.armed = 0
	}
}

// retentionAlarm drops expired history.
//
// Members can have different alarms: a restarted member has its alarm exactly at the oldest block's
// deadline, and another member may have an earlier one. An alarm that precedes that deadline is
// therefore set again, even if both times have passed. This rule makes all members trim at the same
// point relative to the end of a Tick's budget.
func (m *Machine) retentionAlarm(q *queue, firedAt Time) {
	h := &q.history
	if m.level >= levelStableRetentionAlarm {
		if firedAt != h.armed {
			return
		}
		if len(h.blocks) > 0 && q.retentionDeadline() > firedAt {
			m.armRetention(q)
			return
		}
	}
	h.armed = 0
	m.retain(q)
}

// eraseFinished deletes a finished task, whether it is on disk or still in memory.
func (m *Machine) eraseFinished(q *queue, f FinishedRef) {
	m.dirty.erased = append(m.dirty.erased, f)
	m.recent.erase(f.ID)
	q.deleted++
	m.touchQueue(q)
}

// recentRef locates a finished task that is not yet committed to disk.
type recentRef struct {
	queue uint32
	seq   uint64
}

// recentIndex tracks the history changes that are not yet on disk: newly finished tasks and
// deletions. It keeps the changes since the last Freeze apart from those in the frozen checkpoint.
type recentIndex struct {
	current, frozen       map[ID]recentRef
	erased, erasingFrozen map[ID]struct{}
}

func newRecentIndex() recentIndex {
	return recentIndex{
		current: map[ID]recentRef{}, frozen: map[ID]recentRef{},
		erased: map[ID]struct{}{}, erasingFrozen: map[ID]struct{}{},
	}
}

func (x *recentIndex) add(id ID, f recentRef) { x.current[id] = f }

func (x *recentIndex) erase(id ID) {
	delete(x.current, id)
	delete(x.frozen, id)
	x.erased[id] = struct{}{}
}

func (x *recentIndex) get(id ID) (recentRef, bool) {
	if f, ok := x.current[id]; ok {
		return f, true
	}
	f, ok := x.frozen[id]
	return f, ok
}

func (x *recentIndex) freeze() {
	x.current, x.frozen = x.frozen, x.current
	x.erased, x.erasingFrozen = x.erasingFrozen, x.erased
}

func (x *recentIndex) committed() {
	clear(x.frozen)
	clear(x.erasingFrozen)
}

// Erased reports whether a finished task was deleted by an entry that the state file does not
// include yet.
func (m *Machine) Erased(id ID) bool {
	_, now := m.recent.erased[id]
	_, frozen := m.recent.erasingFrozen[id]
	return now || frozen
}

// sequenceRange is the half-open range [first, next) of history sequences.
type sequenceRange struct{ first, next uint64 }

// maxErased is how many ranges of deleted tasks a queue remembers.
const maxErased = 1024

// erase records the deletion of a finished task, and returns false for a duplicate. Remembering
// only recent deletions is enough: a proposer looks the task up first, so a duplicate arises only
// from a deletion that is applied between that lookup and the proposer's command.
func (h *history) erase(sequence uint64) bool {
	for _, e := range h.erased {
		if e.first <= sequence && sequence < e.next {
			return false
		}
	}
	if n := len(h.erased); n > 0 && h.erased[n-1].next == sequence { // bulk operations delete consecutive sequences
		h.erased[n-1].next++
		return true
	}
	if len(h.erased) == maxErased {
		h.erased = append(h.erased[:0], h.erased[1:]...)
	}
	h.erased = append(h.erased, sequenceRange{sequence, sequence + 1})
	return true
}

func (h *history) appendErased(b []byte) []byte {
	b = appendUint(b, uint64(len(h.erased)))
	for _, e := range h.erased {
		b = appendUint(b, e.first)
		b = appendUint(b, e.next-e.first)
	}
	return b
}

func (h *history) readErased(r *reader) {
	h.erased = make([]sequenceRange, r.uintMax(maxErased))
	for i := range h.erased {
		first := r.uint()
		length := r.uint()
		e := sequenceRange{first: first, next: first + length}
		h.erased[i] = e
		if e.first >= e.next || e.next > h.next {
			r.fail()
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

// EncodedTask is a finished task in its stored form, for filtering by a search. The payload's
// checksum is not verified.
type EncodedTask struct {
	Headline
	Record, Payload []byte
}

// ReadHeadline decodes only the start of a history record, which is enough for a search to reject
// most records.
func ReadHeadline(b []byte) (h Headline, err error) {
	r := reader{b: b}
	if r.byte() != recordVersion {
		return h, errCorrupt
	}
	h.State = State(r.byteMax(byte(stateCount - 1)))
	r.byte() // reason
	h.Priority = r.byte()
	r.byte() // worker deaths
	r.byte() // maximum worker deaths
	h.ID = ID(r.uint())
	r.uint() // queue number
	r.uint() // history sequence
	r.string()
	h.Kind = r.string()
	if r.bad || !h.State.Finished() {
		return h, errCorrupt
	}
	return h, nil
}
