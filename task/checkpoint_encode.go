package task

// This file finds the changed records of each kind and encodes them; see recordKind.encode.

func encodeQueue(m *Machine, b []byte, k recordKey) []byte {
	q := m.queues[k.id]
	q.dirty = false
	return q.append(b)
}

func encodeSession(m *Machine, b []byte, k recordKey) []byte {
	if s, ok := m.sessions.get(k.id); ok {
		s.dirty = false
		return s.append(b)
	}
	return nil
}

func encodeProducer(m *Machine, b []byte, k recordKey) []byte {
	if p, ok := m.producers[k.id]; ok {
		p.dirty = false
		return p.append(b)
	}
	return nil
}

// encodeRequest encodes a request that a rewind has changed. encodeNext saves the new ones.
func encodeRequest(m *Machine, b []byte, k recordKey) []byte {
	if l := &m.requests; k.id >= l.first && k.id < l.end() {
		return l.entries.at(int(k.id - l.first)).append(b)
	}
	return nil
}

func encodeWindow(m *Machine, b []byte, k recordKey) []byte {
	if e, ok := m.unique[k.key]; ok && !m.hasKey(e.holder, k.key) {
		b = e.append(b)
		return appendOwner(b, m.meter.queueOfWindow(k.key))
	}
	return nil
}

func encodeFairKey(m *Machine, b []byte, k recordKey) []byte {
	if t := m.fairKeys.get(m.fairKeys.byStored[k.key]); t != nil && t.isStored() {
		return t.append(b)
	}
	return nil
}

func encodeSticky(m *Machine, b []byte, k recordKey) []byte {
	if e, ok := m.sticky.byKey[k.key]; ok {
		return e.append(b)
	}
	return nil
}

func encodeSchedule(m *Machine, b []byte, k recordKey) []byte {
	return m.appendSchedule(b, k.kind, ID(k.id))
}

func encodeOperation(m *Machine, b []byte, k recordKey) []byte {
	if o, ok := m.operations.all[ID(k.id)]; ok {
		o.dirty = false
		return o.append(b)
	}
	return nil
}

func encodeWorkflow(m *Machine, b []byte, k recordKey) []byte {
	if w := m.workflows.byID[ID(k.id)]; w != nil {
		return w.append(b)
	}
	return nil
}

func encodeBatch(m *Machine, b []byte, k recordKey) []byte {
	if o, ok := m.batches.byID[ID(k.id)]; ok {
		o.dirty = false
		return o.append(b)
	}
	return nil
}

func encodeArchived(m *Machine, b []byte, _ recordKey) []byte {
	if m.archived.Index != 0 {
		return m.archived.append(b)
	}
	return nil
}

func encodeDocument(m *Machine, b []byte, k recordKey) []byte {
	if d := m.documents.byKey[k.key]; d != nil {
		return d.append(b)
	}
	return nil
}
