package task

import "github.com/rowlock/rowlock/task/internal/wire"

// A fair key groups the tasks of a queue, such as those of one customer, and the groups take turns
// in dispatch (fair_key.go). This file encodes the record of a fair key, which has these fields:
//
//	version
//	queue, key   the number of its queue, and its name
//	turn, used   its place in the round of turns, and the tasks leased in that turn
//	limit        the state of its rate limit
//	reading      the workers' time that it has used; from version 2
//	floorSeen    its queue's floor when its last lease ended; from version 3
//	own          its own limits; present if any bytes remain
//
// A queue can share the workers' time among its keys (fair_time.go). A key's reading then advances
// by the duration of each of its leases, divided by its weight, and a lower reading goes first. The
// floor is a reading to which a key is raised if it has fallen behind while it could not run, so
// that it does not shut out the other keys until it has caught up.
//
// The key's counts of tasks are not stored, because loading the tasks restores them.

// Versions of a fair key's record that only an active key has. In a queue that shares time, a key
// is active while it has a running task, or has a pending task and is neither held nor throttled.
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
	case t.activeWeight != 0: // the key is active
		version = activeFairKey
	}

	b = append(b, version)
	b = wire.AppendUint(b, uint64(t.at.queue))
	b = wire.AppendBytes(b, t.at.key)
	b = wire.AppendInt(b, t.turn)
	b = wire.AppendUint(b, uint64(t.used))
	b = wire.AppendInt(b, int64(t.limit))
	if version >= activeFairKey {
		b = wire.AppendInt(b, int64(t.reading))
	}
	if version >= flooredFairKey {
		b = wire.AppendInt(b, int64(t.floorSeen))
	}
	if t.own != nil {
		b = t.own.append(b)
	}
	return b
}

// readFairKey loads a fair key from the state file. Its queue must be loaded already.
func (m *Machine) readFairKey(b []byte) error {
	r := newReader(b)
	version := r.ByteMax(flooredFairKey)
	queueNumber := r.Uint32()
	name := r.Text()
	turn := r.Int()
	used := r.Uint16()
	limit := bucket(r.Int())
	var keyReading, floorSeen reading
	if version >= activeFairKey {
		keyReading = reading(r.Int())
	}
	if version >= flooredFairKey {
		floorSeen = reading(r.Int())
	}
	var own KeyLimits
	if r.Len() > 0 && name != "" { // the tasks without a key cannot have limits
		own = r.keyLimits()
	}

	if r.Done() != nil || version < recordVersion {
		return wire.ErrCorrupt
	}
	if queueNumber == 0 || queueNumber >= uint32(len(m.queues)) {
		return wire.ErrCorrupt
	}

	queue := m.queues[queueNumber]
	key := m.fairKeyFor(queue, name)
	key.turn = turn
	key.used = used
	key.limit = limit
	key.reading = keyReading
	key.floorSeen = floorSeen

	if wasActive := version >= activeFairKey; wasActive {
		queue.clock.setWeight(key, key.weight)
	}
	queue.setOwnLimits(m, key, own)
	m.fairKeys.hashes.Changed(key)
	return nil
}
