package task

import (
	"slices"
	"strings"
)

const (
	// maxBatches limits live and finished batches together below LevelEviction.
	maxBatches = 100_000
	// MaxBatchCallbackBytes is how many bytes the encoded callbacks of one batch may take: they are written whenever the batch's
	// counts are.
	MaxBatchCallbackBytes = 64 << 10
	// maxCallbackBytes is how many bytes the callbacks of all batches may take below LevelEviction.
	maxCallbackBytes = 256 << 20
	// BatchTTL is how long a batch is kept after it has been closed, all its tasks have ended and its callbacks are through.
	BatchTTL Duration = 24 * 3600 * second
)

// batch is a set of tasks that are counted together. Its ID comes from the tasks' row.
//
// Invariants: counts are of all its tasks that ever were, each in one class, following the tasks' states; ended is set
// while it is closed and none of them waits or runs; nothing follows on the CallbackDone of a callback, so that it is enqueued at
// most once; cursor is set while it is being cancelled; one that may expire has an alarm at that time or before.
type batch struct {
	id        ID
	name      string
	owner     *BatchOwner // nil: none
	created   Time
	closed    Time // 0: open
	ended     Time // closed, and all tasks have ended; 0: not so
	idle      Duration
	active    Time // when it was created, or last got a task or lost one by its end
	counts    Counts
	cancelled bool // no on_success any more
	expired   bool // neither
	mark      ID   // while it is being cancelled: tasks below it are looked at
	cursor    ID   // the last one that was; 0: it isn't being cancelled
	callbacks [callbackKinds]callback

	holds      []*resultHold // by ascending queue number
	calledBack Time          // when a callback task last finished; 0: none has
	eviction   evictable

	dirty   bool // in the dirty set already
	alarmed bool // there is an alarm of its expiry
	hashPart
}

// batches has all batches, and those with something to do.
type batches struct {
	byID       map[ID]*batch
	order      []ID     // ascending; some may have gone
	due        []ID     // with callbacks that are due, ascending
	withRoom   []uint32 // queues that may have room for a callback that waits for it, ascending
	cancelling []ID     // being cancelled, ascending
	bytes      int      // of all callbacks
	hashes     hashSum

	byCallback map[ID][]ID // the batches that wait for each live callback task
	finished   evictionQueue
	size       int // estimated memory of all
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

// insertID adds an ID to an ascending list, once.
func insertID(list *[]ID, id ID) {
	if i, there := slices.BinarySearch(*list, id); !there {
		*list = slices.Insert(*list, i, id)
	}
}

// removeID takes an ID out of an ascending list.
func removeID(list *[]ID, id ID) {
	if i, there := slices.BinarySearch(*list, id); there {
		*list = slices.Delete(*list, i, i+1)
	}
}

// compactIDs removes the IDs of dropped records from a list once they make up half of it.
func compactIDs[T any](list []ID, byID map[ID]*T) []ID {
	if len(list) <= 2*len(byID)+64 {
		return list
	}
	return slices.DeleteFunc(list, func(id ID) bool { return byID[id] == nil })
}

// touchBatch must come with any change of a batch.
func (m *Machine) touchBatch(b *batch) {
	if !b.dirty {
		b.dirty = true
		m.dirty.record(KindBatch, uint64(b.id))
	}
	m.batches.hashes.changed(b)
}

func (m *Machine) createBatch(c *CreateBatch) Result {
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
		if !t.canCallBack() {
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
	m.watchIdle(b)
	return Result{Items: []Item{{ID: b.id}}}
}

// canCallBack reports whether a template stands alone: it waits for no task, stands for none, and is in no batch.
func (t *NewTask) canCallBack() bool {
	return t.Batch == 0 && len(t.DependsOn) == 0 && len(t.ParentsDone) == 0 && t.RetryOf == 0
}

// admitToBatch reports why a task can't be added to its batch, if it has one.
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

// closeBatch lets nothing more into a batch. Closing it again changes nothing.
func (m *Machine) closeBatch(c *CloseBatch) Result {
	b := m.batches.byID[c.ID]
	if b == nil {
		return Result{Code: NoSuchBatch}
	}
	m.shutBatch(b)
	return Result{Items: []Item{{ID: b.id}}}
}

func (m *Machine) shutBatch(b *batch) {
	if b.closed == 0 {
		b.closed = m.now
		m.touchBatch(b)
		m.settleBatch(b)
	}
}

// dropBatch forgets a batch. Dead letters of it may go on; nobody counts them any more.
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

// goesAt is when a batch is to be dropped; 0: not yet known. A callback that is being retried, or whose task is live, keeps it.
func (b *batch) goesAt() Time {
	if b.ended == 0 {
		return 0
	}
	last := max(b.ended, b.calledBack)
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

// watchEnd sets the alarm of a batch that is to be dropped. It comes with every change of goesAt.
func (m *Machine) watchEnd(b *batch) {
	if at := b.goesAt(); at != 0 {
		m.alarms.push(alarm{at: at, kind: alarmBatch, id: uint64(b.id)})
	}
}

// batchAlarm drops a batch that ended long enough ago. An alarm of an earlier end, after which a dead letter that was retried
// reopened the batch, does nothing: the last end has one of its own, which acts in its order.
func (m *Machine) batchAlarm(id ID, came Time) bool {
	b := m.batches.byID[id]
	if b == nil || b.goesAt() != came {
		return false
	}
	m.dropBatch(b)
	return true
}

// expiresAt is when a batch expires, if nothing is added to it till then; 0: it doesn't, as it is closed, or some of its tasks wait
// or run.
func (b *batch) expiresAt() Time {
	if b.closed != 0 || b.counts.Unfinished() > 0 {
		return 0
	}
	return after(b.active, b.idle)
}

// watchIdle sets the alarm of a batch that may expire, unless there is one already: that comes early, and is set again. So there is
// one, however often the batch becomes idle.
func (m *Machine) watchIdle(b *batch) {
	if at := b.expiresAt(); at != 0 && !b.alarmed {
		b.alarmed = true
		m.alarms.push(alarm{at: at, kind: alarmBatchIdle, id: uint64(b.id)})
	}
}

// batchIdleAlarm closes a batch that has been idle for too long. Whoever began it didn't say that its tasks are all, so that it can't
// have succeeded: on_complete comes, and on_success never.
func (m *Machine) batchIdleAlarm(id ID, came Time) bool {
	b := m.batches.byID[id]
	if b == nil {
		return false
	}
	b.alarmed = false
	if at := b.expiresAt(); at == 0 || m.early(came, at) {
		m.watchIdle(b)
		return false
	}
	b.expired = true
	m.effects.ExpiredBatches++
	m.shutBatch(b)
	return true
}

// cancelBatch closes a batch and begins to cancel its unfinished tasks; Ticks go on with that. Items[0].Other is how many
// there are.
func (m *Machine) cancelBatch(c *CancelBatch) Result {
	b := m.batches.byID[c.ID]
	if b == nil {
		return Result{Code: NoSuchBatch}
	}
	n := b.counts.Unfinished()
	if n > 0 || b.closed == 0 {
		b.cancelled = true
		m.touchBatch(b)
	}
	m.shutBatch(b)
	if n > 0 {
		b.mark, b.cursor = m.nextID, b.id // all its tasks came after it
		insertID(&m.batches.cancelling, b.id)
	}
	return Result{Items: []Item{{ID: b.id, Other: n}}}
}

// stepBatchCancel goes on with cancelling the oldest batch and returns whether it is finished with it.
func (m *Machine) stepBatchCancel() bool {
	b := m.batches.byID[m.batches.cancelling[0]]
	scan := m.bounds.scan
	var doomed []slot
	finished := true
	m.index.after(b.cursor, func(s slot) bool {
		r := m.tasks.at(s)
		if r.id >= b.mark || uint64(len(doomed)) == b.counts.Unfinished() {
			return false
		}
		if scan == 0 || m.budget == len(doomed) {
			finished = false
			return false
		}
		scan--
		b.cursor = r.id
		if r.state != DeadLetter && m.batchOf(r) == b.id {
			doomed = append(doomed, s)
		}
		return true
	})
	m.budget -= len(doomed)
	for _, s := range doomed {
		_ = m.cancel(s, m.tasks.at(s)) // it is live: nothing refuses
	}
	if finished {
		b.mark, b.cursor = 0, 0
		removeID(&m.batches.cancelling, b.id)
	}
	m.touchBatch(b)
	return finished
}
