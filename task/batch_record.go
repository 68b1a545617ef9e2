package task

import "strings"

// append encodes a batch. The lists of pending work and the alarms are derived from this record on
// loading.
func (b *batch) append(to []byte) []byte {
	to = append(to, recordVersion)
	to = appendBytes(to, b.name)
	to = appendInt(to, b.created)
	to = appendInt(to, b.closed)
	to = appendInt(to, b.ended)
	to = appendInt(to, b.idle)
	to = appendInt(to, b.active)
	to = appendBool(to, b.expired)
	for _, n := range b.totals() {
		to = appendUint(to, *n)
	}
	to = appendBool(to, b.cancelled)
	to = appendUint(to, uint64(b.mark))
	to = appendUint(to, uint64(b.cursor))
	for i := range b.callbacks {
		c := &b.callbacks[i]
		to = append(to, byte(c.state))
		if c.state != CallbackNone {
			to = appendBytes(to, c.template)
			to = appendInt(to, c.at)
			to = appendUint(to, uint64(c.task))
			to = append(to, byte(c.code))
			to = appendUint(to, uint64(c.tries))
			to = appendInt(to, c.since)
			to = appendInt(to, c.next)
		}
	}
	return b.appendTags(to)
}

// Tags of the optional fields that follow a batch record from level 5 on. They are part of the
// state file's format.
const (
	tagBatchOwner = iota + 1
	tagBatchHold
	tagBatchLiveCallback
	tagBatchCallbackFinished
)

func (b *batch) appendTags(to []byte) []byte {
	if b.owner != nil {
		to = append(to, tagBatchOwner)
		to = b.owner.append(to)
	}
	for _, h := range b.holds {
		to = append(to, tagBatchHold)
		to = appendUint(to, uint64(h.queue))
		to = appendUint(to, h.sequence)
	}
	for k := range b.callbacks {
		if b.callbacks[k].live {
			to = append(to, tagBatchLiveCallback, byte(k))
		}
	}
	if b.callbackFinishedAt != 0 {
		to = append(to, tagBatchCallbackFinished)
		to = appendInt(to, b.callbackFinishedAt)
	}
	return to
}

func (b *batch) readTags(r *reader) {
	for len(r.b) > 0 {
		switch r.byte() {
		case tagBatchOwner:
			b.owner = readBatchOwner(r).clone()
		case tagBatchHold:
			h := &resultHold{
				queue:    uint32(r.uintMax(maxQueueNumbers)),
				sequence: r.uint(),
			}
			if n := len(b.holds); h.queue == 0 || (n > 0 && h.queue <= b.holds[n-1].queue) {
				r.fail()
			}
			b.holds = append(b.holds, h)
		case tagBatchLiveCallback:
			c := &b.callbacks[r.byteMax(byte(callbackKinds-1))]
			c.live = true
			if c.state != CallbackDone {
				r.fail()
			}
		case tagBatchCallbackFinished:
			b.callbackFinishedAt = r.int()
		default:
			r.fail()
		}
	}
}

// totals returns pointers to the counts in their encoding order.
func (b *batch) totals() []*uint64 {
	c := &b.counts
	return []*uint64{&c.Waiting, &c.Running, &c.Completed, &c.Cancelled, &c.Deleted, &c.DeadLetter}
}

// readBatch decodes a batch and adds it to the machine.
func (m *Machine) readBatch(id ID, v []byte) error {
	r := reader{b: v}
	version := r.byte()
	b := &batch{
		id:      id,
		name:    strings.Clone(r.string()),
		created: r.int(),
		closed:  r.int(),
		ended:   r.int(),
		idle:    r.int(),
		active:  r.int(),
		expired: r.bool(),
	}
	for _, n := range b.totals() {
		*n = r.uint()
	}
	b.cancelled = r.bool()
	b.mark = ID(r.uint())
	b.cursor = ID(r.uint())
	for i := range b.callbacks {
		b.callbacks[i].read(&r)
	}
	b.readTags(&r)
	known := m.batches.order
	outOfOrder := len(known) > 0 && id <= known[len(known)-1]
	if r.done() != nil || version != recordVersion || id >= m.nextID || outOfOrder {
		return errCorrupt
	}
	m.batches.add(b)
	m.batches.hashes.changed(b)
	m.armBatchRemoval(b)
	m.armBatchIdle(b)
	for i := range b.callbacks {
		if c := &b.callbacks[i]; c.state == CallbackRefused {
			m.armCallbackRetry(b, c)
		}
	}
	return nil
}

func (c *callback) read(r *reader) {
	c.state = CallbackState(r.byteMax(byte(callbackStates - 1)))
	if c.state == CallbackNone {
		return
	}
	c.template = append([]byte(nil), r.bytes()...)
	c.at = r.int()
	c.task = ID(r.uint())
	c.code = Code(r.byteMax(byte(codeCount - 1)))
	c.tries = r.uint32()
	c.since = r.int()
	c.next = r.int()
	t := reader{b: c.template}
	var n NewTask
	n.read(&t)
	if t.done() != nil || !n.validCallback() || !c.validNext() {
		r.fail()
	}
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

func (b *batch) hashNow(m *Machine) uint64 {
	m.scratch = b.append(m.scratch[:0])
	return hashOf(uint64(b.id), m.scratch)
}
