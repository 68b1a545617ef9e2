package task

import (
	"strings"

	"github.com/rowlock/rowlock/task/internal/container"
	"github.com/rowlock/rowlock/task/internal/statehash"
	"github.com/rowlock/rowlock/task/internal/wire"
)

// This file encodes batches (batch.go) for the state file, which has one record of KindBatch for
// each, under its ID:
//
//	batch     version | name | times | expired | counts | cancellation | 3 callbacks | tail
//	callback  state | template | at | task | code | tries | since | next
//
// A callback is a task that the batch enqueues when it ends, succeeds or has its first dead letter.
// Its template is the encoded NewTask. at, task and code are the time, the task ID and the result
// of the last attempt to enqueue it. tries counts the refused attempts, since is the time of the
// first refusal, and next is the time of the next attempt.
//
// A callback that the batch does not have consists only of its state. The tail has the optional
// fields that later versions added, each after its tag; see tail.go.
//
// The lists of pending work and the alarms are not stored. Loading derives them from the records.

// batchRecords is the row of KindBatch in recordKinds.
var batchRecords = recordKind{
	load: func(l *Loader, key, value []byte) error {
		return l.m.batches.load(l.m, ID(storedID(key)), value)
	},
	encode: encodeBatch,
	hashes: func(m *Machine) *hashSum { return &m.batches.hashes },
	busy: func(m *Machine) bool {
		return len(m.batches.cancelling)+len(m.batches.due)+len(m.batches.queuesWithSpace) > 0
	},
	footprint: func(m *Machine) Footprint { return m.batches.footprint() },
	rewind: rewindByID(
		rewindBatches,
		func(m *Machine) map[ID]*batch { return m.batches.byID },
		(*batch).rewind,
	),
	shrink: func(m *Machine, s *container.Shrinker) {
		container.ShrinkMap(s, &m.batches.byID)
		container.ShrinkMap(s, &m.batches.byCallback)
		container.ShrinkSlice(s, &m.batches.order)
		container.ShrinkSlice(s, &m.batches.finished.heap)
	},
	checks: []func(*checker){
		(*checker).batches,
		(*checker).batchEviction,
		(*checker).resultHolds,
	},
}

// append encodes the record of a batch, which batchTable.load reads.
func (b *batch) append(to []byte) []byte {
	to = append(to, recordVersion)
	to = wire.AppendBytes(to, b.name)
	to = wire.AppendInt(to, b.created)
	to = wire.AppendInt(to, b.closed)
	to = wire.AppendInt(to, b.ended)
	to = wire.AppendInt(to, b.idle)
	to = wire.AppendInt(to, b.active)
	to = wire.AppendBool(to, b.expired)
	for _, count := range b.totals() {
		to = wire.AppendUint(to, *count)
	}
	to = wire.AppendBool(to, b.cancelled)
	to = wire.AppendUint(to, uint64(b.mark))
	to = wire.AppendUint(to, uint64(b.cursor))
	for i := range b.callbacks {
		to = b.callbacks[i].append(to)
	}
	return b.appendTags(to)
}

// load decodes a batch and adds it to the machine. Batches must be read by ascending ID.
func (t *batchTable) load(m *Machine, id ID, value []byte) error {
	r := newReader(value)
	version := r.Byte()
	loaded := &batch{
		id:      id,
		name:    strings.Clone(r.Text()),
		created: r.Int(),
		closed:  r.Int(),
		ended:   r.Int(),
		idle:    r.Int(),
		active:  r.Int(),
		expired: r.Bool(),
	}
	for _, count := range loaded.totals() {
		*count = r.Uint()
	}
	loaded.cancelled = r.Bool()
	loaded.mark = ID(r.Uint())
	loaded.cursor = ID(r.Uint())
	for i := range loaded.callbacks {
		loaded.callbacks[i].read(&r)
	}
	loaded.readTags(&r)
	if r.Done() != nil || version != recordVersion {
		return wire.ErrCorrupt
	}

	known := t.order
	outOfOrder := len(known) > 0 && id <= known[len(known)-1]
	if outOfOrder || id >= m.nextID {
		return wire.ErrCorrupt
	}

	t.add(loaded)
	t.hashes.Changed(loaded)
	loaded.armLoaded(m)
	return nil
}

// armLoaded sets the alarms that a batch had when it was saved.
func (b *batch) armLoaded(m *Machine) {
	b.armRemoval(m)
	b.armIdle(m)
	for i := range b.callbacks {
		if callback := &b.callbacks[i]; callback.state == CallbackRefused {
			b.armCallbackRetry(m, callback)
		}
	}
}

// totals returns pointers to the counts in their encoding order.
func (b *batch) totals() []*uint64 {
	return []*uint64{
		&b.counts.Waiting,
		&b.counts.Running,
		&b.counts.Completed,
		&b.counts.Cancelled,
		&b.counts.Deleted,
		&b.counts.DeadLetter,
	}
}

// append encodes a callback, apart from callback.live, which is in the tail of its batch.
func (c *callback) append(b []byte) []byte {
	b = append(b, byte(c.state))
	if c.state == CallbackNone {
		return b
	}

	b = wire.AppendBytes(b, c.template)
	b = wire.AppendInt(b, c.at)
	b = wire.AppendUint(b, uint64(c.task))
	b = append(b, byte(c.code))
	b = wire.AppendUint(b, uint64(c.tries))
	b = wire.AppendInt(b, c.since)
	return wire.AppendInt(b, c.next)
}

// read decodes and validates the output of append.
func (c *callback) read(r *reader) {
	c.state = CallbackState(r.ByteMax(byte(callbackStates - 1)))
	if c.state == CallbackNone {
		return
	}

	c.template = append([]byte(nil), r.Bytes()...) // a copy, because it outlives the input
	c.at = r.Int()
	c.task = ID(r.Uint())
	c.code = Code(r.ByteMax(byte(codeCount - 1)))
	c.tries = r.Uint32()
	c.since = r.Int()
	c.next = r.Int()
	if !c.validTemplate() || !c.validNext() {
		r.Fail()
	}
}

// validTemplate reports whether the template decodes to a task that can be a callback.
func (c *callback) validTemplate() bool {
	r := newReader(c.template)
	var task NewTask
	task.read(&r)
	return r.Done() == nil && task.validCallback()
}

// validNext reports whether the retry time is consistent with the state. A callback that is due for
// a retry keeps its retry time.
func (c *callback) validNext() bool {
	switch c.state {
	case CallbackRefused:
		return c.next != 0
	case CallbackDue:
		return true
	}
	return c.next == 0
}

// Tags of the optional fields that follow a batch record from feature level 5 on. They are part of
// the state file's format.
const (
	tagBatchOwner            = iota + 1 // a BatchOwner
	tagBatchHold                        // a queue number and a history position; repeated
	tagBatchLiveCallback                // the kind of a callback whose task is live; repeated
	tagBatchCallbackFinished            // batch.callbackFinishedAt
	tagBatchSchedule                    // batch.schedule; requires levelBatchOutcome
	tagBatchCreator                     // batch.creator; requires LevelBatchCreator
)

// appendTags encodes the tail of a batch's record.
func (b *batch) appendTags(to []byte) []byte {
	if b.owner != nil {
		to = append(to, tagBatchOwner)
		to = b.owner.append(to)
	}
	for _, hold := range b.holds {
		to = append(to, tagBatchHold)
		to = wire.AppendUint(to, uint64(hold.queue))
		to = wire.AppendUint(to, hold.sequence)
	}
	for kind := range b.callbacks {
		if b.callbacks[kind].live {
			to = append(to, tagBatchLiveCallback, byte(kind))
		}
	}
	if b.callbackFinishedAt != 0 {
		to = append(to, tagBatchCallbackFinished)
		to = wire.AppendInt(to, b.callbackFinishedAt)
	}
	if b.schedule != 0 {
		to = append(to, tagBatchSchedule)
		to = wire.AppendUint(to, uint64(b.schedule))
	}
	if b.creator != 0 {
		to = append(to, tagBatchCreator)
		to = wire.AppendUint(to, uint64(b.creator))
	}
	return to
}

// readTags decodes the output of appendTags. The callbacks must have been read already.
func (b *batch) readTags(r *reader) {
	for r.Len() > 0 {
		switch r.Byte() {
		case tagBatchOwner:
			b.owner = readBatchOwner(r).clone()
			if b.owner == nil { // an absent owner is never encoded
				r.Fail()
			}
		case tagBatchHold:
			b.readHold(r)
		case tagBatchLiveCallback:
			b.readLiveCallback(r)
		case tagBatchCallbackFinished:
			b.callbackFinishedAt = r.Int()
		case tagBatchSchedule:
			b.schedule = ID(r.Uint())
		case tagBatchCreator:
			b.creator = ID(r.Uint())
		default:
			r.Fail()
		}
	}
}

// readHold decodes the value of tagBatchHold: a resultHold, which is the position from which a
// queue keeps its history for the batch. Queue numbers start at 1, and must ascend.
func (b *batch) readHold(r *reader) {
	hold := &resultHold{
		queue:    uint32(r.UintMax(maxQueueNumbers)),
		sequence: r.Uint(),
	}
	outOfOrder := len(b.holds) > 0 && hold.queue <= b.holds[len(b.holds)-1].queue
	if hold.queue == 0 || outOfOrder {
		r.Fail()
	}
	b.holds = append(b.holds, hold)
}

// readLiveCallback decodes the value of tagBatchLiveCallback. Only a callback that has been
// enqueued can have a live task.
func (b *batch) readLiveCallback(r *reader) {
	kind := r.ByteMax(byte(callbackKinds - 1))
	b.callbacks[kind].live = true
	if b.callbacks[kind].state != CallbackDone {
		r.Fail()
	}
}

// HashNow returns the batch's part of the state hash.
func (b *batch) HashNow(m *Machine) uint64 {
	m.scratch = b.append(m.scratch[:0])
	return statehash.Of(uint64(b.id), m.scratch)
}

// encodeBatch encodes a batch, with its counts and callbacks.
func encodeBatch(m *Machine, b []byte, k recordKey) []byte {
	if batch, ok := m.batches.byID[ID(k.id)]; ok {
		batch.dirty = false
		return batch.append(b)
	}
	return nil
}

// repairBatches counts the lost tasks of each batch as deleted, which may end the batch.
func (l *Loader) repairBatches() {
	m := l.m
	counted := m.countBatches()
	for _, id := range sortedKeys(m.batches.byID) {
		batch := m.batches.byID[id]
		counts := batch.counts.withLive(counted[id])
		if counts == batch.counts {
			continue
		}
		l.repair.note("batch %v has lost tasks, which count as deleted", id)

		storedTotal := batch.counts.Total()
		if total := counts.Total(); total < storedTotal {
			counts.Deleted += storedTotal - total
		}
		batch.counts = counts

		batch.updateEnd(m)
		batch.armIdle(m)
		batch.armRemoval(m) // it may have been kept for the lost dead letters
		m.batches.hashes.Changed(batch)
		l.repair.markChanged(KindBatch, uint64(id))
	}
}
