package task

// This file encodes the record of a fair key, which groups the tasks of a queue that take turns with
// other groups, such as those of one customer. The record has the key's position in the round and
// the state of its rate limit. Its counts of tasks are not stored, because loading the tasks
// restores them.
//
//	version | queue number | key | turn | used | rate bucket | reading | floor seen | own limits
//
// The version says whether the reading and the floor are present. The key's own limits are present
// if any bytes remain.

// Versions of a fair key's record that only an active key has; see fair_time.go.
const (
	activeFairKey  = 2 // includes its reading
	flooredFairKey = 3 // also includes floorSeen
)

// append encodes the record of a fair key, in the lowest version that can represent it.
func (t *fairKey) append(b []byte) []byte {
	version := byte(recordVersion)
	switch {
	case t.floorSeen != 0:
		version = flooredFairKey
	case t.activeWeight != 0:
		version = activeFairKey
	}

	b = append(b, version)
	b = appendUint(b, uint64(t.at.queue))
	b = appendBytes(b, t.at.key)
	b = appendInt(b, t.turn)
	b = appendUint(b, uint64(t.used))
	b = appendInt(b, int64(t.limit))
	if version >= activeFairKey {
		b = appendInt(b, int64(t.reading))
	}
	if version >= flooredFairKey {
		b = appendInt(b, int64(t.floorSeen))
	}
	if t.own != nil {
		b = t.own.append(b)
	}
	return b
}

// readFairKey loads a fair key from the state file. Its queue must be loaded already.
func (m *Machine) readFairKey(b []byte) error {
	r := reader{b: b}
	version := r.byteMax(flooredFairKey)
	queueNumber := r.uint32()
	name := r.string()
	turn := r.int()
	used := r.uint16()
	limit := bucket(r.int())
	var keyReading, floorSeen reading
	if version >= activeFairKey {
		keyReading = reading(r.int())
	}
	if version >= flooredFairKey {
		floorSeen = reading(r.int())
	}
	var own KeyLimits
	if len(r.b) > 0 && name != "" { // the tasks without a key cannot have limits
		own = r.keyLimits()
	}

	if r.done() != nil || version < recordVersion {
		return errCorrupt
	}
	if queueNumber == 0 || queueNumber >= uint32(len(m.queues)) {
		return errCorrupt
	}

	queue := m.queues[queueNumber]
	key := m.fairKeyFor(queue, name)
	key.turn = turn
	key.used = used
	key.limit = limit
	key.reading = keyReading
	key.floorSeen = floorSeen

	if version >= activeFairKey {
		queue.clock.setWeight(key, key.weight)
	}
	queue.setOwnLimits(m, key, own)
	m.fairKeys.hashes.changed(key)
	return nil
}
