package task

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/rowlock/rowlock/task/internal/statehash"
	"github.com/rowlock/rowlock/task/internal/wire"
)

// A session is lost if it ends without its worker closing it: it expires, or an operator evicts it.
// The machine keeps the latest lost sessions, so that an operator can find out what became of a
// worker. They have no effect on any command.
//
// The state file has one record of KindLostSession for each, by order of loss:
//
//	version | session ID | worker | pool | queues | kinds | labels | running | opened at |
//	seen at | lost at | evicted

// Limits on the lost sessions. The latest one is always kept. Like the audit log, they are not part
// of the Footprint, so they never cause work to be refused.
const (
	maxLostSessions     = 5000
	maxLostSessionBytes = 2 << 20 // of their records
)

// LostSession describes a session that has expired or was evicted. Its Session has the worker's
// description, OpenedAt, and in Running the number of leases that it held at the end.
type LostSession struct {
	Session
	// SeenAt is when the worker was last heard. For a worker that was evicted before it was marked as
	// silent, it is LostAt.
	SeenAt  Time
	LostAt  Time
	Evicted bool
}

// lostSessions has the records of the lost sessions.
//
// Invariant: the records ascend by sequence, and bytes and hash are their totals.
type lostSessions struct {
	records []lostRecord
	bytes   int
	hash    uint64
}

// lostRecord is an encoded LostSession.
type lostRecord struct {
	sequence uint64 // its key in the state file; starts at 1
	value    []byte // immutable
}

// note records a session that is about to end, and forgets the oldest ones beyond the limits.
func (l *lostSessions) note(m *Machine, session *session, evicted bool) {
	if m.level < levelLostSessions {
		return
	}

	lost := LostSession{
		Session: session.view(nil /* buffer */),
		SeenAt:  m.now,
		LostAt:  m.now,
		Evicted: evicted,
	}
	if session.silentSince != 0 {
		lost.SeenAt = session.silentSince
	} else if !evicted { // a short TTL can pass before the leader marks the silence
		lost.SeenAt = max(m.now-session.ttl, session.openedAt)
	}

	record := lostRecord{sequence: 1, value: lost.append(nil)}
	if n := len(l.records); n > 0 {
		record.sequence = l.records[n-1].sequence + 1
	}
	l.add(record)
	record.touch(m)

	for len(l.records) > m.bounds.lostSessions || (l.bytes > maxLostSessionBytes && len(l.records) > 1) {
		oldest := l.records[0]
		l.records[0] = lostRecord{}
		l.records = l.records[1:]
		l.bytes -= len(oldest.value)
		l.hash -= oldest.hash()
		m.dirty.markID(KindLostSession, oldest.sequence)
	}
}

// add makes a record the latest.
func (l *lostSessions) add(record lostRecord) {
	l.records = append(l.records, record)
	l.bytes += len(record.value)
	l.hash += record.hash()
}

// touch marks a record for saving.
func (r lostRecord) touch(m *Machine) {
	m.dirty.markID(KindLostSession, r.sequence)
	m.dirty.bytes += len(r.value)
}

// hash returns the record's part of the state hash.
func (r lostRecord) hash() uint64 {
	return statehash.Of(uint64(KindLostSession)<<56|r.sequence, r.value)
}

// decode returns the session of a record that note has encoded, or load has verified.
func (r lostRecord) decode() LostSession {
	lost, err := readLostSession(r.value)
	if err != nil {
		panic("task: a lost session in memory doesn't decode")
	}
	return lost
}

// rewindKeys returns one key for all records, which are few enough to be corrected in one step.
func (l *lostSessions) rewindKeys() []uniqueKey {
	if len(l.records) == 0 {
		return nil
	}
	return []uniqueKey{numberKey(1)}
}

// rewind corrects the times of all records after the state time was set back.
func (l *lostSessions) rewind(m *Machine) {
	var corrected lostSessions
	for _, record := range l.records {
		lost := record.decode()
		m.timeRewind.events(&lost.OpenedAt, &lost.SeenAt, &lost.LostAt)
		record.value = lost.append(nil)
		corrected.add(record)
		record.touch(m)
	}
	*l = corrected
}

// lostSessions is the check of KindLostSession in recordKinds.
func (c *checker) lostSessions() {
	var recounted lostSessions
	for _, record := range c.m.lost.records {
		recounted.add(record)
	}
	c.expect("lost sessions", 0, "the bytes of the records", int64(c.m.lost.bytes), int64(recounted.bytes))
	c.expect("lost sessions", 0, "the hash", int64(c.m.lost.hash), int64(recounted.hash))
}

// appendRecord appends the record with the given sequence. It returns nil if there is none.
func (l *lostSessions) appendRecord(b []byte, sequence uint64) []byte {
	i, found := slices.BinarySearchFunc(l.records, sequence, func(r lostRecord, sequence uint64) int {
		return cmp.Compare(r.sequence, sequence)
	})
	if !found {
		return nil
	}
	return append(b, l.records[i].value...)
}

// load reads a record of the state file. Records arrive by ascending sequence.
func (l *lostSessions) load(sequence uint64, value []byte) error {
	if _, err := readLostSession(value); err != nil || sequence == 0 {
		return wire.ErrCorrupt
	}
	l.add(lostRecord{sequence: sequence, value: bytes.Clone(value)})
	return nil
}

// append encodes the record of a lost session, which readLostSession decodes.
func (s *LostSession) append(b []byte) []byte {
	b = append(b, recordVersion)
	b = wire.AppendUint(b, s.ID)
	b = wire.AppendBytes(b, s.Worker)
	b = wire.AppendBytes(b, s.Pool)

	b = wire.AppendUint(b, uint64(len(s.Queues)))
	for _, served := range s.Queues {
		b = wire.AppendBytes(b, served.Queue)
		b = wire.AppendUint(b, uint64(served.Weight))
		b = wire.AppendUint(b, uint64(served.MaxRunning))
	}
	b = wire.AppendUint(b, uint64(len(s.Kinds)))
	for _, kind := range s.Kinds {
		b = wire.AppendBytes(b, kind)
	}
	b = appendLabels(b, s.Labels)

	b = wire.AppendUint(b, uint64(s.Running))
	b = wire.AppendInt(b, s.OpenedAt)
	b = wire.AppendInt(b, s.SeenAt)
	b = wire.AppendInt(b, s.LostAt)
	return wire.AppendBool(b, s.Evicted)
}

// readLostSession decodes a record. The result aliases b.
func readLostSession(b []byte) (s LostSession, err error) {
	r := newReader(b)
	if r.Byte() != recordVersion {
		return s, wire.ErrCorrupt
	}
	s.ID = r.Uint()
	s.Worker = r.Text()
	s.Pool = r.Text()

	for range r.Count() {
		s.Queues = append(s.Queues, QueueWeight{
			Queue:      r.Text(),
			Weight:     r.Uint16(),
			MaxRunning: r.Uint16(),
		})
	}
	for range r.Count() {
		s.Kinds = append(s.Kinds, r.Text())
	}
	s.Labels = r.labels()

	s.Running = r.Uint32()
	s.OpenedAt = r.Int()
	s.SeenAt = r.Int()
	s.LostAt = r.Int()
	s.Evicted = r.Bool()
	return s, r.Done()
}
