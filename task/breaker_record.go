package task

import (
	"maps"
	"slices"

	"github.com/rowlock/rowlock/task/internal/container"
	"github.com/rowlock/rowlock/task/internal/statehash"
	"github.com/rowlock/rowlock/task/internal/wire"
)

// This file stores and checks breakers (breaker.go). The state file has one record of KindBreaker
// for each, under breakerKey:
//
//	version | queue number | name | failures | active at |
//	opened at | paused until | newest next | last task | last took | last error
//
// The queue's setting says whether the name is a kind or a fair key. The values are encoded as in
// hold_record.go.

// breakerRecords is the row of KindBreaker in recordKinds.
var breakerRecords = recordKind{
	keyed: true,
	load: func(l *Loader, key, value []byte) error {
		return l.m.breakers.load(l.m, key, value)
	},
	encode: func(m *Machine, b []byte, k recordKey) []byte {
		return m.breakers.appendRecord(b, k.key)
	},
	dropQueue: func(m *Machine, q *queue) { m.breakers.closeAll(m, q) },
	hashes:    func(m *Machine) *hashSum { return &m.breakers.hashes },
	next:      func(m *Machine) (Time, bool) { return m.breakers.next() },
	expire:    func(m *Machine) { m.breakers.expire(m) },
	footprint: func(m *Machine) Footprint {
		return Footprint{Controls: uint64(m.breakers.bytes)}
	},
	rewind: rewinder{
		phase: rewindKeys,
		listKeys: func(m *Machine) []uniqueKey {
			return slices.Collect(maps.Keys(m.breakers.byStored))
		},
		correctRecord: func(m *Machine, key uniqueKey) { m.breakers.rewind(m, key) },
	},
	shrink: func(m *Machine, s *container.Shrinker) {
		container.ShrinkMap(s, &m.breakers.byStored)
		container.ShrinkSlice(s, &m.breakers.due)
	},
	checks: []func(*checker){(*checker).breakers},
}

// breakerKey returns the key of a breaker in the state file. As in HoldTarget.storedKey, it sets a
// bit that no queue number uses, so that the keys in one phase of a time rewind do not collide.
func breakerKey(queue uint32, name string) uniqueKey {
	const breakerBit = 1 << 30
	return makeUniqueKey(queue|breakerBit, name)
}

// append encodes the record of a breaker.
func (b *breaker) append(out []byte) []byte {
	out = append(out, recordVersion)
	out = wire.AppendUint(out, uint64(b.queue))
	out = wire.AppendBytes(out, b.name)
	out = append(out, b.failures)
	out = wire.AppendInt(out, b.activeAt)
	out = wire.AppendInt(out, b.openedAt)
	out = wire.AppendInt(out, b.pausedUntil)
	out = wire.AppendBool(out, b.newestNext)
	out = wire.AppendUint(out, uint64(b.lastTask))
	out = wire.AppendInt(out, b.lastTook)
	return wire.AppendBytes(out, b.lastError)
}

// HashNow returns the breaker's part of the state hash.
func (b *breaker) HashNow(m *Machine) uint64 {
	m.scratch = b.append(m.scratch[:0])
	return statehash.Of(uint64(KindBreaker)<<56, m.scratch)
}

// appendRecord encodes the breaker with the given key. It returns nil if there is none.
func (t *breakerTable) appendRecord(b []byte, key uniqueKey) []byte {
	if breaker := t.byStored[key]; breaker != nil {
		return breaker.append(b)
	}
	return nil
}

// load reads a breaker from the state file. Its queue must be loaded already. The tasks are loaded
// later, and find its pause when they enter the ready tree.
func (t *breakerTable) load(m *Machine, key, value []byte) error {
	r := newReader(value)
	version := r.Byte()
	read := breaker{
		queue:       r.Uint32(),
		name:        r.Text(),
		failures:    r.ByteMax(breakerThreshold),
		activeAt:    r.Int(),
		openedAt:    r.Int(),
		pausedUntil: r.Int(),
		newestNext:  r.Bool(),
		lastTask:    ID(r.Uint()),
		lastTook:    r.Int(),
		lastError:   r.Text(),
	}
	if r.Done() != nil || version != recordVersion {
		return wire.ErrCorrupt
	}

	// Deleting a queue or turning its setting off closes its breakers.
	if read.queue == 0 || read.queue >= uint32(len(m.queues)) {
		return wire.ErrCorrupt
	}
	queue := m.queues[read.queue]
	wantKey := breakerKey(read.queue, read.name)
	if queue.settings.Breaker == BreakerOff || string(key) != string(wantKey[:]) {
		return wire.ErrCorrupt
	}

	loaded := t.add(m, read)
	if loaded.isOpen() {
		queue.breakers.open.Add(loaded.name, loaded)
		if queue.settings.Breaker == BreakerKey {
			m.fairKeyFor(queue, loaded.name)
		}
	}
	return nil
}

// appendTag encodes the field of the queue's record that says when its mode was set.
func (q *queueBreakers) appendTag(b []byte) []byte {
	if q.since == 0 {
		return b
	}
	b = append(b, tagBreakerSince)
	return wire.AppendInt(b, q.since)
}

// breakers checks the indexes of the breakers, and the marks that they leave in the ready tree.
func (c *checker) breakers() {
	table := &c.m.breakers
	var count, bytes int
	for queue := range c.m.allQueues() {
		count += queue.breakers.all.Len()
		bytes += queue.breakers.bytes
		c.breakersOf(queue)
	}

	checkHashes(c, "breakers", &table.hashes, maps.Values(table.byStored))
	c.expect("breakers", 0, "the number of breakers", int64(len(table.byStored)), int64(count))
	c.expect("breakers", 0, "the number of their timers", int64(len(table.due)), int64(count))
	c.expect("breakers", 0, "their memory", int64(table.bytes), int64(bytes))
}

// breakersOf checks the breakers of one queue.
func (c *checker) breakersOf(queue *queue) {
	m := c.m
	part := "queue " + queue.name
	bytes := 0
	for breaker := range queue.breakers.all.From("") {
		bytes += breaker.footprint()
		listedOpen := queue.breakers.open.Get(breaker.name) == breaker
		if m.breakers.byStored[breaker.stored] != breaker || listedOpen != breaker.isOpen() {
			c.report(part, 0, "the breaker of %q is not indexed correctly", breaker.name)
		}

		key := m.fairKeys.Get(m.fairKeys.byKey[queueKey{queue.number, breaker.name}])
		if queue.isPaused(BreakerKey, breaker.name) && (key == nil || !key.closed) {
			c.report(part, 0, "fair key %q is not paused by its breaker", breaker.name)
		}
	}
	c.expect(part, 0, "the memory of its breakers", int64(queue.breakers.bytes), int64(bytes))

	for _, number := range queue.classes {
		class := m.tree.At(number)
		if class.paused != queue.isKindPaused(m, class.index) {
			c.report(part, 0, "a class has a wrong mark for its breaker")
		}
	}
}
