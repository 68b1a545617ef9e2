package task

import (
	"slices"
	"strings"
)

const (
	// maxBatches limits live and finished batches together below LevelEviction.
	maxBatches = 100_000
	// MaxBatchCallbackBytes limits the encoded callbacks of one batch. The limit is small because
	// the callbacks are rewritten whenever the batch's counts change.
	MaxBatchCallbackBytes = 64 << 10
	// maxCallbackBytes limits the encoded callbacks of all batches below LevelEviction.
	maxCallbackBytes = 256 << 20
	// BatchTTL is how long a batch is kept after it is closed, all its tasks have ended and its
	// callbacks are done.
	BatchTTL Duration = 24 * 3600 * second
)

// batch is a set of tasks that are counted together. Its ID comes from the task ID sequence.
//
// Invariants:
//   - counts includes every task that was ever added, once, under its current state.
//   - ended is set exactly while the batch is closed and has no waiting or running task.
//   - CallbackDone is a final state, so a callback is enqueued at most once.
//   - cursor is set exactly while the batch is being cancelled.
//   - A batch that can expire has an alarm at or before its expiry time.
type batch struct {
	id        ID
	name      string
	owner     *BatchOwner // may be nil
	created   Time
	closed    Time // 0 while the batch is open
	ended     Time // when it was closed and all its tasks had ended, or 0
	idle      Duration
	active    Time // when it was created, or a task was last added, ended or revived
	counts    Counts
	cancelled bool // suppresses on_success
	expired   bool // closed by the idle timeout; also suppresses on_success
	mark      ID   // a cancellation covers tasks with lower IDs
	cursor    ID   // last task that the cancellation visited; 0 if none is in progress
	callbacks [callbackKinds]callback

	holds              []*resultHold // by ascending queue number
	callbackFinishedAt Time          // when a callback task last finished, or 0
	eviction           evictable

	dirty     bool // already in the dirty set
	idleArmed bool // an alarmBatchIdle is set
	hashPart
}

// batches holds all batches, and lists of the batches that have pending work.
type batches struct {
	byID            map[ID]*batch
	order           []ID     // ascending; may include dropped batches
	due             []ID     // batches with due callbacks, ascending
	queuesWithSpace []uint32 // queues that may have space for a waiting callback, ascending
	cancelling      []ID     // being cancelled, ascending
	bytes           int      // total size of all callbacks
	hashes          hashSum

	byCallback map[ID][]ID // the batches that wait for each live callback task
	finished   evictionQueue
	size       int // estimated memory of all batches
}

func newBatches() batches { return batches{byID: map[ID]*batch{}, byCallback: map[ID][]ID{}} }

// size estimates the record's memory in bytes.
func (b *batch) size() int {
	size := batchBaseSize + len(b.name) + b.owner.size() + len(b.holds)*resultHoldSize
	for i := range b.callbacks {
		size += len(b.callbacks[i].template)
	}
	return size
}

func (bs *batches) add(b *batch) {
	bs.byID[b.id] = b
	bs.size += b.size()
	bs.order = append(bs.order, b.id)
	for i := range b.callbacks {
		bs.bytes += len(b.callbacks[i].template)
		if b.callbacks[i].state == CallbackDue {
			insertID(&bs.due, b.id)
		}
	}
	if b.cursor != 0 {
		insertID(&bs.cancelling, b.id)
	}
}

// insertID adds id to a sorted list unless it is already there.
func insertID(list *[]ID, id ID) {
	if i, there := slices.BinarySearch(*list, id); !there {
		*list = slices.Insert(*list, i, id)
	}
}

// removeID removes id from a sorted list.
func removeID(list *[]ID, id ID) {
	if i, there := slices.BinarySearch(*list, id); there {
		*list = slices.Delete(*list, i, i+1)
	}
}

// compactIDs removes the IDs of dropped records from a list once they make up half of the list.
func compactIDs[T any](list []ID, byID map[ID]*T) []ID {
	if len(list) <= 2*len(byID)+64 {
		return list
	}
	return slices.DeleteFunc(list, func(id ID) bool { return byID[id] == nil })
}

// touchBatch marks a batch for saving and rehashing. It must accompany every change to a batch.
func (m *Machine) touchBatch(b *batch) {
	if !b.dirty {
		b.dirty = true
		m.dirty.markID(KindBatch, uint64(b.id))
	}
	m.batches.hashes.changed(b)
	m.meter.noteItem(KindBatch, uint64(b.id))
}

func (*CreateBatch) opcode() opcode    { return opCreateBatch }
func (*CreateBatch) creates() creation { return creation{otherIDs: 1} }

func (c *CreateBatch) level() uint32 {
	level := LevelFeatures
	if !c.Owner.isZero() {
		level = LevelBatchOwner
	}
	for _, t := range c.Callbacks {
		if t != nil {
			level = max(level, t.level())
		}
	}
	return level
}

func (c *CreateBatch) needs(w *needWalk) {
	var names []string
	size := batchBaseSize + len(c.Name)
	if c.Owner != nil {
		names = slices.Clone(c.Owner.Queues)
	}
	for _, t := range c.Callbacks {
		if t != nil {
			names = append(names, t.Queue)
			size += len(t.Payload)
		}
	}
	d := QuotaNeed{Quotas: w.m.quotasOfAll(names), Adds: QuotaUse{MemoryBytes: uint64(size)}, templates: c.Callbacks[:]}
	w.yield(w.markFollowUp(c.follows, d))
}

func (c *CreateBatch) apply(m *Machine) Result {
	bs := &m.batches
	b := &batch{id: m.nextID, name: strings.Clone(c.Name), created: m.now, active: m.now, idle: first(c.IdleTimeout, DefaultBatchIdle)}
	if b.idle < 0 || b.idle > MaxBatchIdle {
		return Result{Code: Invalid}
	}
	size := 0
	for i, t := range c.Callbacks {
		if t == nil {
			continue
		}
		if !t.validCallback() {
			return Result{Code: Invalid}
		}
		b.callbacks[i] = callback{state: CallbackWaiting, template: t.append(nil)}
		size += len(b.callbacks[i].template)
	}
	switch {
	case size > MaxBatchCallbackBytes:
		return Result{Code: Invalid}
	case m.level < LevelEviction && (len(bs.byID) >= maxBatches || bs.bytes+size > maxCallbackBytes):
		return Result{Code: TooManyBatches}
	}
	if m.level >= LevelBatchOwner {
		b.owner = c.Owner.clone()
	}
	m.nextID++
	bs.add(b)
	m.touchBatch(b)
	m.armBatchIdle(b)
	return Result{Items: []Item{{ID: b.id}}}
}

// validCallback reports whether t can be a callback: it has no dependencies, is not a retry of
// another task and belongs to no batch.
func (t *NewTask) validCallback() bool {
	return t.Batch == 0 && len(t.DependsOn) == 0 && len(t.ParentsDone) == 0 && t.RetryOf == 0
}

// admitToBatch returns OK if t has no batch or may be added to it, and otherwise the reason for the
// refusal.
func (m *Machine) admitToBatch(t *NewTask) Code {
	if t.Batch == 0 {
		return OK
	}
	switch b := m.batches.byID[t.Batch]; {
	case b == nil:
		return NoSuchBatch
	case b.closed != 0 && !m.addsToBatch(t.AddedBy, b):
		return BatchClosed
	}
	return OK
}

func (*CloseBatch) opcode() opcode    { return opCloseBatch }
func (*CloseBatch) level() uint32     { return LevelFeatures }
func (*CloseBatch) creates() creation { return creation{} }
func (*CloseBatch) needs(*needWalk)   {}

// apply closes a batch to new tasks. It is idempotent.
func (c *CloseBatch) apply(m *Machine) Result {
	b := m.batches.byID[c.ID]
	if b == nil {
		return Result{Code: NoSuchBatch}
	}
	m.markBatchClosed(b)
	return Result{Items: []Item{{ID: b.id}}}
}

func (m *Machine) markBatchClosed(b *batch) {
	if b.closed == 0 {
		b.closed = m.now
		m.touchBatch(b)
		m.updateBatchEnd(b)
	}
}

// dropBatch removes a batch. Its dead letters remain, but are no longer counted.
func (m *Machine) dropBatch(b *batch) {
	bs := &m.batches
	m.touchBatch(b)
	bs.hashes.drop(b)
	delete(bs.byID, b.id)
	removeID(&bs.due, b.id)
	removeID(&bs.cancelling, b.id)
	for i := range b.callbacks {
		bs.bytes -= len(b.callbacks[i].template)
	}
	bs.order = compactIDs(bs.order, bs.byID)
	bs.finished.remove(&b.eviction)
	bs.size -= b.size()
	m.releaseResults(b)
}

// removalTime returns when the batch is to be dropped, or 0 if that is not yet known. A batch is
// kept while a callback is being retried or a callback task is live.
func (b *batch) removalTime() Time {
	if b.ended == 0 {
		return 0
	}
	last := max(b.ended, b.callbackFinishedAt)
	for i := range b.callbacks {
		switch c := &b.callbacks[i]; c.state {
		case CallbackDue, CallbackRefused:
			return 0
		case CallbackDone:
			if c.live {
				return 0
			}
			last = max(last, c.at)
		}
	}
	return after(last, BatchTTL)
}

// armBatchRemoval sets the alarm that drops a batch. It must be called whenever removalTime changes.
func (m *Machine) armBatchRemoval(b *batch) {
	if at := b.removalTime(); at != 0 {
		m.alarms.push(alarm{at: at, kind: alarmBatch, id: uint64(b.id)})
	}
}

// batchAlarm drops a batch whose removal time has come, and reports whether it did. It ignores an
// alarm for an outdated removal time, as when a retried dead letter has reopened the batch. The
// current removal time has its own alarm.
func (m *Machine) batchAlarm(id ID, firedAt Time) bool {
	b := m.batches.byID[id]
	if b == nil || b.removalTime() != firedAt {
		return false
	}
	m.dropBatch(b)
	return true
}

// expiresAt returns when the idle timeout closes the batch if no task is added. It returns 0 if the
// batch is closed or has waiting or running tasks.
func (b *batch) expiresAt() Time {
	if b.closed != 0 || b.counts.Unfinished() > 0 {
		return 0
	}
	return after(b.active, b.idle)
}

// armBatchIdle sets the idle alarm of a batch that can expire, unless one is already set. An
// existing alarm fires early and is then set again, so a batch has at most one idle alarm, however
// often it becomes idle.
func (m *Machine) armBatchIdle(b *batch) {
	if at := b.expiresAt(); at != 0 && !b.idleArmed {
		b.idleArmed = true
		m.alarms.push(alarm{at: at, kind: alarmBatchIdle, id: uint64(b.id)})
	}
}

// batchIdleAlarm closes a batch that has been idle for too long, and reports whether it did. The
// client never confirmed that all tasks were added, so the batch cannot count as successful:
// on_complete is enqueued, but on_success is not.
func (m *Machine) batchIdleAlarm(id ID, firedAt Time) bool {
	b := m.batches.byID[id]
	if b == nil {
		return false
	}
	b.idleArmed = false
	if at := b.expiresAt(); at == 0 || m.firedEarly(firedAt, at) {
		m.armBatchIdle(b)
		return false
	}
	b.expired = true
	m.effects.ExpiredBatches++
	m.markBatchClosed(b)
	return true
}

func (*CancelBatch) opcode() opcode    { return opCancelBatch }
func (*CancelBatch) level() uint32     { return LevelFeatures }
func (*CancelBatch) creates() creation { return creation{} }
func (*CancelBatch) needs(*needWalk)   {}
func (*CancelBatch) defersChanges()    {}

// apply closes a batch and starts cancelling its unfinished tasks, which later Ticks carry out.
// Items[0].Other is the number of those tasks.
func (c *CancelBatch) apply(m *Machine) Result {
	b := m.batches.byID[c.ID]
	if b == nil {
		return Result{Code: NoSuchBatch}
	}
	n := b.counts.Unfinished()
	if n > 0 || b.closed == 0 {
		b.cancelled = true
		m.touchBatch(b)
	}
	m.markBatchClosed(b)
	if n > 0 {
		b.mark = m.nextID
		b.cursor = b.id // all tasks of the batch have higher IDs than the batch
		insertID(&m.batches.cancelling, b.id)
	}
	return Result{Items: []Item{{ID: b.id, Other: n}}}
}

// stepBatchCancel continues cancelling the oldest batch, and reports whether that cancellation is
// complete.
func (m *Machine) stepBatchCancel() bool {
	b := m.batches.byID[m.batches.cancelling[0]]
	scan := m.bounds.scan
	planned := 0
	var targets []slot
	finished := true
	m.index.after(b.cursor, func(s slot) bool {
		r := m.tasks.at(s)
		if r.id >= b.mark || uint64(len(targets)) == b.counts.Unfinished() {
			return false
		}
		if scan == 0 || m.budget == len(targets) || !m.mayWork(planned) {
			finished = false
			return false
		}
		scan--
		b.cursor = r.id
		if r.state != DeadLetter && m.batchOf(r) == b.id {
			targets = append(targets, s)
			planned += m.transitionBytes(r, Cancelled) + m.stepValueBytes(r)
		}
		return true
	})
	m.budget -= len(targets)
	for _, s := range targets {
		_ = m.cancel(s, m.tasks.at(s)) // cannot fail for a live task
	}
	if finished {
		b.mark = 0
		b.cursor = 0
		removeID(&m.batches.cancelling, b.id)
	}
	m.touchBatch(b)
	return finished
}

// batchOf returns the task's own batch, or 0. The batch is the first cold field, so the others need
// not be decoded.
func (m *Machine) batchOf(r *record) ID {
	if r.flags&flagBatch == 0 {
		return 0
	}
	rd := reader{b: m.coldBytes(r)[1:]}
	return ID(rd.uint())
}

// isInBatch reports whether a batch counts a task.
func (m *Machine) isInBatch(r *record, batch ID) bool {
	return m.batchOf(r) == batch || (r.flags&flagJoined != 0 && slices.Contains(m.coldOf(r).joined, batch))
}

// batchesOf returns the batches that count a task: its own, followed by the batches that it joined.
func (m *Machine) batchesOf(r *record) (ids []ID) {
	if id := m.batchOf(r); id != 0 {
		ids = append(ids, id)
	}
	if r.flags&flagJoined != 0 {
		ids = append(ids, m.coldOf(r).joined...)
	}
	return ids
}

// countBatches recounts the live tasks of every batch.
func (m *Machine) countBatches() map[ID]Counts {
	counted := map[ID]Counts{}
	m.index.after(0, func(s slot) bool {
		r := m.tasks.at(s)
		for _, id := range m.batchesOf(r) {
			counted[id] = counted[id].with(r.state)
		}
		return true
	})
	return counted
}

// countInBatches updates the counts of a task's batches for a transition. It must be called before
// the record is discarded. For a new task, from is None.
func (m *Machine) countInBatches(r *record, from, to State) {
	if b := m.batches.byID[m.batchOf(r)]; b != nil { // a dead letter can outlive its batch
		m.countInBatch(b, from, to)
	}
	if r.flags&flagJoined == 0 {
		return
	}
	for _, id := range m.coldOf(r).joined {
		if b := m.batches.byID[id]; b != nil {
			m.countInBatch(b, from, to)
		}
	}
}

func (m *Machine) countInBatch(b *batch, from, to State) {
	m.touchBatch(b)
	b.counts.move(from, to)
	if from == None || countsForQuota(from) != countsForQuota(to) {
		b.active = m.now
	}
	if to == DeadLetter {
		m.makeDue(b, CallbackDeath)
	}
	m.updateBatchEnd(b)
	m.armBatchIdle(b)
}

// updateBatchEnd updates whether a batch has ended, and marks the callbacks that are due as a
// result. Retrying a dead letter reopens the batch, but does not repeat callbacks.
func (m *Machine) updateBatchEnd(b *batch) {
	if b.closed == 0 || b.counts.Unfinished() > 0 {
		b.ended = 0
		return
	}
	first := b.ended == 0
	if first {
		b.ended = m.now
	}
	if !b.cancelled && !b.expired && b.counts.Completed == b.counts.Total() {
		m.makeDue(b, CallbackSuccess)
	}
	m.makeDue(b, CallbackComplete)
	if first {
		m.armBatchRemoval(b)
	}
	m.finishBatch(b)
}

// maxJoined is how many batches may count a task besides its own.
const maxJoined = 1000

// mayJoinBatch reports whether the holder of a unique key has joined fewer than maxJoined batches.
// It also returns true if mode would not return the holder in place of the new task.
func (m *Machine) mayJoinBatch(key uniqueKey, mode UniqueMode) bool {
	s := m.index.get(m.unique[key].holder)
	return s == 0 || (mode != UniqueReturn && mode != UniqueDebounce) || m.tasks.at(s).flags&flagJoined == 0 || len(m.coldOf(m.tasks.at(s)).joined) < maxJoined
}

// joinBatch adds the existing task that a unique key returned to the batch of the requested task,
// so that the batch waits for the work regardless of who enqueued it first. Cancelling the batch
// does not cancel the existing task. A finished task is not added, because there is nothing to wait
// for.
func (m *Machine) joinBatch(batch ID, resp Item) Item {
	s := m.index.get(resp.ID)
	if batch == 0 || resp.Code != Existing || s == 0 || m.level < levelDuplicateJoinsBatch {
		return resp
	}
	r := m.tasks.at(s)
	if m.isInBatch(r, batch) {
		return resp
	}
	m.touch(s, r)
	c := m.coldOf(r)
	c.joined = append(slices.DeleteFunc(c.joined, func(id ID) bool { return m.batches.byID[id] == nil }), batch)
	m.setCold(r, c)
	r.flags |= flagJoined
	m.countInBatch(m.batches.byID[batch], None, r.state)
	return resp
}
