package task

import "strings"

// append encodes a batch. The lists of pending work and the alarms are derived from this record on loading.
func (b *batch) append(to []byte) []byte {
	to = appendBytes(append(to, recordVersion), b.name)
	to = appendInt(appendInt(appendInt(to, b.created), b.closed), b.ended)
	to = appendBool(appendInt(appendInt(to, b.idle), b.active), b.expired)
	for _, n := range b.totals() {
		to = appendUint(to, *n)
	}
	to = appendUint(appendUint(appendBool(to, b.cancelled), uint64(b.mark)), uint64(b.cursor))
	for i := range b.callbacks {
		c := &b.callbacks[i]
		to = append(to, byte(c.state))
		if c.state != CallbackNone {
			to = appendInt(appendBytes(to, c.template), c.at)
			to = append(appendUint(to, uint64(c.task)), byte(c.code))
			to = appendInt(appendInt(appendUint(to, uint64(c.tries)), c.since), c.next)
		}
	}
	return b.appendTags(to)
}

// Tags of the optional fields that follow a batch record from level 5 on. They are part of the state file's format.
const (
	tagBatchOwner = iota + 1
	tagBatchHold
	tagBatchLiveCallback
	tagBatchCallbackFinished
)

func (b *batch) appendTags(to []byte) []byte {
	if b.owner != nil {
		to = b.owner.append(append(to, tagBatchOwner))
	}
	for _, h := range b.holds {
		to = appendUint(appendUint(append(to, tagBatchHold), uint64(h.queue)), h.sequence)
	}
	for k := range b.callbacks {
		if b.callbacks[k].live {
			to = append(to, tagBatchLiveCallback, byte(k))
		}
	}
	if b.callbackFinishedAt != 0 {
		to = appendInt(append(to, tagBatchCallbackFinished), b.callbackFinishedAt)
	}
	return to
}

func (b *batch) readTags(r *reader) {
	for len(r.b) > 0 {
		switch r.byte() {
		case tagBatchOwner:
			b.owner = readBatchOwner(r).clone()
		case tagBatchHold:
			h := &resultHold{queue: uint32(r.uintMax(maxQueueNumbers)), sequence: r.uint()}
			if n := len(b.holds); h.queue == 0 || n > 0 && h.queue <= b.holds[n-1].queue {
				r.fail()
			}
			b.holds = append(b.holds, h)
		case tagBatchLiveCallback:
			c := &b.callbacks[r.byteMax(byte(callbackKinds-1))]
			if c.live = true; c.state != CallbackDone {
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
	b := &batch{id: id, name: strings.Clone(r.string()), created: r.int(), closed: r.int(), ended: r.int()}
	b.idle, b.active, b.expired = r.int(), r.int(), r.bool()
	for _, n := range b.totals() {
		*n = r.uint()
	}
	b.cancelled, b.mark, b.cursor = r.bool(), ID(r.uint()), ID(r.uint())
	for i := range b.callbacks {
		b.callbacks[i].read(&r)
	}
	b.readTags(&r)
	known := m.batches.order
	if r.done() != nil || version != recordVersion || id >= m.nextID || len(known) > 0 && id <= known[len(known)-1] {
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
	if c.state = CallbackState(r.byteMax(byte(callbackStates - 1))); c.state == CallbackNone {
		return
	}
	c.template = append([]byte(nil), r.bytes()...)
	c.at, c.task, c.code = r.int(), ID(r.uint()), Code(r.byteMax(byte(codeCount-1)))
	c.tries, c.since, c.next = uint32(r.uintMax(1<<32-1)), r.int(), r.int()
	t := reader{b: c.template}
	var n NewTask
	if n.read(&t); t.done() != nil || !n.validCallback() || !c.validNext() {
		r.fail()
	}
}

// validNext reports whether the retry time is consistent with the state. A callback that is due for a retry keeps its retry time.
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
