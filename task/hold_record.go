package task

// This file encodes holds and key limits, in the log and in the state file.

func (t HoldTarget) append(b []byte) []byte { return appendBytes(append(b, byte(t.Scope)), t.Name) }

func (r *reader) holdTarget() HoldTarget {
	t := HoldTarget{HoldScope(r.byteMax(byte(HoldQueue))), r.string()}
	if t.Scope == 0 || t.Scope == HoldQueue && t.Name != "" {
		r.fail()
	}
	return t
}

func (c *HoldTasks) encode(b []byte) []byte {
	return appendBytes(appendBytes(appendInt(c.Target.append(appendBytes(b, c.Queue)), c.For), c.Reason), c.SetBy)
}

func (c *HoldTasks) decode(r *reader) {
	c.Queue, c.Target, c.For, c.Reason, c.SetBy = r.string(), r.holdTarget(), r.int(), r.string(), r.string()
}

func (c *LiftHold) encode(b []byte) []byte { return c.Target.append(appendBytes(b, c.Queue)) }
func (c *LiftHold) decode(r *reader)       { c.Queue, c.Target = r.string(), r.holdTarget() }

// appendRevoke encodes an outcome's Revoke, followed by its Hold if it has one.
func (o *Outcome) appendRevoke(b []byte) []byte {
	if b = appendFlagged(b, byte(o.Revoke), o.Hold != nil); o.Hold != nil {
		b = appendBytes(b, o.Hold.Reason)
	}
	return b
}

func (o *Outcome) readRevoke(r *reader) {
	revoke, holds := r.flagged(byte(revokeCount - 1))
	if o.Revoke = RevokeReason(revoke); holds {
		o.Hold = &KeyHold{Reason: r.string()}
	}
}

func (l KeyLimits) append(b []byte) []byte { return l.Rate.append(appendUint(b, uint64(l.MaxRunning))) }

func (r *reader) keyLimits() KeyLimits {
	return KeyLimits{MaxRunning: uint32(r.uintMax(1<<32 - 1)), Rate: r.rate()}
}

func (c *SetKeyLimits) encode(b []byte) []byte {
	b = appendUint(appendBytes(b, c.Queue), uint64(len(c.Keys)))
	for _, k := range c.Keys {
		b = k.Limits.append(appendBool(appendBool(appendBytes(b, k.Key), k.SetMaxRunning), k.SetRate))
	}
	return b
}

func (c *SetKeyLimits) decode(r *reader) {
	c.Queue = r.string()
	for n := r.count(); n > 0 && !r.bad; n-- {
		c.Keys = append(c.Keys, KeyChange{Key: r.string(), SetMaxRunning: r.bool(), SetRate: r.bool(), Limits: r.keyLimits()})
	}
}

func (h *hold) append(b []byte) []byte {
	b = appendInt(h.Target.append(appendUint(append(b, recordVersion), uint64(h.queue))), h.Until)
	return appendUint(appendInt(appendBytes(appendBytes(b, h.Reason), h.SetBy), h.SetAt), uint64(h.Task))
}

func (h *hold) hashNow(m *Machine) uint64 {
	m.scratch = h.append(m.scratch[:0])
	return hashOf(uint64(KindHold)<<56, m.scratch)
}

// appendRecord encodes the hold that has a key. It returns nil if there is none.
func (t *holdTable) appendRecord(b []byte, key uniqueKey) []byte {
	if h := t.byStored[key]; h != nil {
		return h.append(b)
	}
	return nil
}

// load reads a hold from the state file.
func (t *holdTable) load(m *Machine, key, value []byte) error {
	r := reader{b: value}
	version, number := r.byte(), r.uintMax(1<<32-1)
	h := ActiveHold{Target: r.holdTarget(), Until: r.int(), Reason: r.string(), SetBy: r.string(), SetAt: r.int(), Task: ID(r.uint())}
	if r.done() != nil || version != recordVersion || number == 0 || number >= uint64(len(m.queues)) || m.queues[number] == m.tombstone {
		return errCorrupt
	}
	if stored := h.Target.storedKey(uint32(number)); string(stored[:]) != string(key) {
		return errCorrupt
	}
	t.place(m, m.queues[number], h)
	return nil
}
