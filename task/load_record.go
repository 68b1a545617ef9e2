package task

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/rowlock/rowlock/task/internal/wire"
)

// A Loader rebuilds a machine from the records of a state file. For each record, it calls the load
// function in the row of the record's kind in recordKinds. This file has the load functions
// that are not in the same file as their kind's encoding. Each decodes one record, and rebuilds
// what is derived from it and not stored, such as its index entries and its alarms (timers).
//
// If Loader.repair is set, the state file may be damaged, and records may be missing (repair.go).

// storedID returns the number in the key of a record that is identified by a number, such as an ID.
func storedID(key []byte) uint64 { return binary.BigEndian.Uint64(key) }

// counters loads the meta record, which has the feature level and the counters.
func (l *Loader) counters(_, value []byte) error {
	l.hasMeta = true
	return l.m.readMeta(value)
}

// queue loads a queue. A deleted queue has a record too, so the numbers must be consecutive.
func (l *Loader) queue(number uint64, value []byte) error {
	m := l.m
	if l.repair != nil && number > 0 {
		l.queuesUpTo(number - 1)
	}
	if number != uint64(len(m.queues)) {
		return wire.ErrCorrupt
	}
	queue, err := readQueue(uint32(number), value)
	if err != nil {
		return err
	}

	if queue.name == "" { // a deleted queue
		if !bytes.Equal(value, m.tombstone.append(nil)) {
			return wire.ErrCorrupt
		}
		m.queues = append(m.queues, nil)
		m.setTombstone(uint32(number))
		return nil
	}

	m.addQueue(queue)
	m.countSettings(queue, +1)
	if len(queue.history.blocks) > 0 {
		m.armRetention(queue)
	}
	return nil
}

// session loads a worker's session.
func (l *Loader) session(key, value []byte) error {
	m := l.m
	session, err := readSession(storedID(key), value)
	if err != nil {
		return err
	}

	session.outcomes.Since = m.now // its counts of outcomes are not stored, and start again
	m.patterns.acquire(session, m.queues)
	m.sessions.add(session)
	return nil
}

// producer loads a producer, a client whose retried requests are recognized by sequence number.
func (l *Loader) producer(key, value []byte) error {
	m := l.m
	id := storedID(key)
	producer, err := readProducer(id, value)
	if err != nil {
		return err
	}

	m.producers[id] = producer
	m.producersByUse.put(&producer.eviction, id, producer.lastUsed, producer.size())
	m.producerOwners.put(producer)
	m.alarms.Push(alarm{at: after(producer.lastUsed, ProducerTTL), kind: alarmProducer, id: id})
	return nil
}

// request loads the response that is recorded for a request ID. Its key is a sequence number, and
// the numbers must be consecutive.
func (l *Loader) request(key, value []byte) error {
	requests := &l.m.requests
	entry, err := readRequest(value)
	if err != nil || storedID(key) != requests.firstUnsaved {
		return wire.ErrCorrupt
	}

	requests.add(entry)
	requests.firstUnsaved++
	return nil
}

// window loads the window of a unique key, during which the key stays taken even without its task.
func (l *Loader) window(storedKey, value []byte) error {
	m := l.m
	entry, queue, note, err := readUnique(value)
	if err != nil || len(storedKey) != len(uniqueKey{}) {
		return wire.ErrCorrupt
	}

	key := uniqueKey(storedKey)
	m.unique[key] = entry
	m.setHolderNote(key, note)
	if queue != "" {
		m.meter.chargeWindow(m, key, queue)
	}
	m.alarms.Push(alarm{at: entry.until, kind: alarmUnique, key: key})
	return nil
}

// ledger loads a block of a schedule's ledger, which says what became of its recent ticks.
func (l *Loader) ledger(key, value []byte) error {
	// A repair deletes all blocks of a ledger that is incomplete, so it needs their keys.
	if l.repair != nil && len(key) == len(uniqueKey{}) {
		schedule := ID(binary.BigEndian.Uint64(key))
		l.repair.ledgers[schedule] = append(l.repair.ledgers[schedule], slices.Clone(key))
	}
	return l.m.schedules.loadLedger(key, value)
}

// parent loads the outcome of an ended task that live tasks depend on.
func (l *Loader) parent(key, value []byte) error {
	id := ID(storedID(key))
	if err := l.m.readParent(id, value); err != nil {
		return err
	}
	if l.repair == nil {
		l.m.evictResult(key)
	}
	return nil
}
