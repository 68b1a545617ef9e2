package task

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// This file loads the kinds of record that have no loader beside their encoding; see recordKind.load.

// storedID returns the number in the key of a record that is not keyed.
func storedID(key []byte) uint64 { return binary.BigEndian.Uint64(key) }

func (l *Loader) counters(_, value []byte) error {
	l.hasMeta = true
	return l.m.readMeta(value)
}

func (l *Loader) queue(number uint64, value []byte) error {
	m := l.m
	if l.repair != nil && number > 0 {
		l.queuesUpTo(number - 1)
	}
	if number != uint64(len(m.queues)) {
		return errCorrupt
	}
	q, err := readQueue(uint32(number), value)
	if err != nil {
		return err
	}
	if q.name == "" { // a deleted queue
		if !bytes.Equal(value, m.tombstone.append(nil)) {
			return errCorrupt
		}
		m.queues = append(m.queues, nil)
		m.setTombstone(uint32(number))
		return nil
	}
	m.addQueue(q)
	m.countSettings(q, +1)
	if len(q.history.blocks) > 0 {
		m.armRetention(q)
	}
	return nil
}

func (l *Loader) session(key, value []byte) error {
	m := l.m
	s, err := readSession(storedID(key), value)
	if err == nil {
		s.outcomes.Since = m.now
		m.patterns.acquire(s, m.queues)
		m.sessions.add(s)
	}
	return err
}

func (l *Loader) producer(key, value []byte) error {
	m := l.m
	id := storedID(key)
	p, err := readProducer(id, value)
	if err == nil {
		m.producers[id] = p
		m.producersByUse.put(&p.eviction, id, p.lastUsed, p.size())
		m.producerOwners.put(p)
		m.alarms.push(alarm{at: after(p.lastUsed, ProducerTTL), kind: alarmProducer, id: id})
	}
	return err
}

func (l *Loader) request(key, value []byte) error {
	requests := &l.m.requests
	e, err := readRequest(value)
	if err != nil || storedID(key) != requests.firstUnsaved {
		return errCorrupt
	}
	requests.add(e)
	requests.firstUnsaved++
	return nil
}

func (l *Loader) window(key, value []byte) error {
	m := l.m
	e, queue, err := readUnique(value)
	if err != nil || len(key) != len(uniqueKey{}) {
		return errCorrupt
	}
	m.unique[uniqueKey(key)] = e
	if queue != "" {
		m.meterWindow(uniqueKey(key), queue)
	}
	m.alarms.push(alarm{at: e.until, kind: alarmUnique, key: uniqueKey(key)})
	return nil
}

func (l *Loader) ledger(key, value []byte) error {
	if l.repair != nil && len(key) == len(uniqueKey{}) {
		id := ID(binary.BigEndian.Uint64(key))
		l.repair.ledgers[id] = append(l.repair.ledgers[id], slices.Clone(key))
	}
	return l.m.loadLedger(key, value)
}

func (l *Loader) parent(key, value []byte) error {
	err := l.m.readParent(ID(storedID(key)), value)
	if err == nil && l.repair == nil {
		l.m.evictResult(key)
	}
	return err
}
