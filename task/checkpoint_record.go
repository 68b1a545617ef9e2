package task

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"slices"

	"github.com/rowlock/rowlock/task/internal/container"
)

// This file collects the changed records for a checkpoint, which saves the changes since the
// previous checkpoint to the state file. It covers queues, sessions and the other kinds in
// recordKinds. Tasks are captured separately, in checkpoint.go.
//
// Encoding needs the write lock, so no log entry is applied meanwhile. To keep each pause short,
// the work is split:
//
//  1. A change only adds the record's key to a recordSet.
//  2. Before the checkpoint, Prepare encodes those records a few at a time. Entries are applied
//     between the calls, so a record may be encoded in several versions.
//  3. Freeze begins the checkpoint, and encodes the few remaining records with encodeRest.
//  4. Frozen, which needs no lock, keeps the last version of each record with lastVersions.
//
// The recorded responses to requests (requestLog) skip the first step. They are added in sequence,
// so requestLog.firstUnsaved is enough to find the new ones.

// recordKey identifies a record of the state file. recordKind.keyed says whether its kind uses id
// or key.
type recordKey struct {
	kind Kind
	id   uint64
	key  uniqueKey
}

// recordSet is the set of changed records, in the order of their first change.
//
// Invariant: order holds each key of has exactly once.
type recordSet struct {
	order container.Series[recordKey]
	has   map[recordKey]struct{}
	peak  int // largest size that the set has had
}

func newRecordSet() recordSet { return recordSet{has: map[recordKey]struct{}{}} }

// add appends k, unless it is already in the set.
func (s *recordSet) add(k recordKey) {
	n := len(s.has)
	s.has[k] = struct{}{}
	if len(s.has) == n { // already present; comparing the sizes saves a second lookup
		return
	}
	s.order.Push(k)
	s.peak = max(s.peak, n+1)
}

// take removes and returns the first key of a set that is not empty. Go maps never shrink, so a
// large map is replaced once it is empty.
func (s *recordSet) take() recordKey {
	k := *s.order.At(0)
	s.order.Shift()
	delete(s.has, k)
	if len(s.has) == 0 && s.peak > maxSpareSlots {
		*s = newRecordSet()
	}
	return k
}

// markID marks a record that is identified by a number as changed. A deletion is also a change.
func (d *dirtySet) markID(k Kind, id uint64) { d.records.add(recordKey{kind: k, id: id}) }

// markKey marks a record that is identified by a key as changed.
func (d *dirtySet) markKey(k Kind, key uniqueKey) { d.records.add(recordKey{kind: k, key: key}) }

// markUnique marks the record of a unique key as changed.
func (d *dirtySet) markUnique(key uniqueKey) { d.markKey(KindUnique, key) }

// Prepare encodes changed records in advance, so that Freeze has few left to encode. There can be
// very many changed records, such as one for each of a million fair keys. A record that changes
// again is encoded again.
//
// Each call encodes up to n records, plus the growth of the backlog since the previous call, so
// repeated calls finish under any load. Prepare reports whether at most n records remain. It needs
// the write lock, which may be released between calls.
func (m *Machine) Prepare(n int) bool {
	m.observeTables()
	d := &m.dirty
	growth := max(m.unprepared()-d.unprepared, 0)
	for range n + growth {
		if !m.encodeNext() {
			break
		}
	}
	d.unprepared = m.unprepared()
	return d.unprepared <= n
}

// unprepared returns how many records Freeze would have to encode.
func (m *Machine) unprepared() int {
	requests := &m.requests
	unsaved := int(requests.end() - max(requests.firstUnsaved, requests.first))
	return m.dirty.records.order.Len() + len(requests.toDelete) + unsaved
}

// encodeNext encodes the current version of one changed record. It returns false if there is none.
func (m *Machine) encodeNext() bool {
	d := &m.dirty
	if d.records.order.Len() > 0 {
		k := d.records.take()
		v := m.appendRecord(m.scratch[:0], k)
		d.addVersion(k.kind, k.append(nil), v)
		if v != nil {
			m.scratch = v // keep the buffer, which may have grown
		}
		return true
	}

	// No marked record is left. Delete the responses that the request log has dropped.
	requests := &m.requests
	if last := len(requests.toDelete) - 1; last >= 0 {
		d.addVersion(KindRequest, requestKey(requests.toDelete[last]), nil)
		requests.toDelete = requests.toDelete[:last]
		return true
	}

	// Then save the new responses, skipping any that were dropped before they were saved.
	requests.firstUnsaved = max(requests.firstUnsaved, requests.first)
	if requests.firstUnsaved == requests.end() {
		return false
	}
	next := requests.entries.At(int(requests.firstUnsaved - requests.first))
	m.scratch = next.append(m.scratch[:0])
	d.addVersion(KindRequest, requestKey(requests.firstUnsaved), m.scratch)
	requests.firstUnsaved++
	return true
}

// addVersion adds a record to the next checkpoint, superseding any earlier version of it. It copies
// key and value. A nil value deletes the record.
func (d *dirtySet) addVersion(kind Kind, key, value []byte) {
	r := Record{Kind: kind, Key: d.copyBytes(key)}
	if value != nil {
		r.Value = d.copyBytes(value)
	}
	d.versions.Push(r)
}

// encodeRest encodes all changes that Prepare has not encoded, the changes to the audit log, and
// the single meta record, which holds the machine's time and counters and is in every checkpoint.
func (m *Machine) encodeRest() {
	for m.encodeNext() {
	}
	m.scratch = m.appendMeta(m.scratch[:0])
	m.dirty.addVersion(KindMeta, []byte{0}, m.scratch)
	for _, r := range m.audit.appendChanged(nil) {
		m.dirty.versions.Push(r)
	}
	// The first Prepare of the next checkpoint must see no growth of the backlog, or it would
	// encode all the intervening changes in one call.
	m.dirty.unprepared = math.MaxInt
}

// lastVersions returns the last version of each record, sorted by kind and key.
func lastVersions(versions *container.Series[Record]) []Record {
	type version struct {
		Record
		number int // position in versions; higher is newer
	}
	all := make([]version, versions.Len())
	for i := range all {
		all[i] = version{*versions.At(i), i}
	}
	slices.SortFunc(all, func(a, b version) int {
		return cmp.Or(compareRecords(a.Record, b.Record), cmp.Compare(a.number, b.number))
	})
	last := make([]Record, 0, len(all))
	for i := range all {
		superseded := i+1 < len(all) && compareRecords(all[i+1].Record, all[i].Record) == 0
		if !superseded {
			last = append(last, all[i].Record)
		}
	}
	return last
}

// compareRecords orders records by kind and key. Versions of the same record compare equal.
func compareRecords(a, b Record) int {
	return cmp.Or(cmp.Compare(a.Kind, b.Kind), bytes.Compare(a.Key, b.Key))
}

// append appends the record's state file key to b.
func (k *recordKey) append(b []byte) []byte {
	if recordKinds[k.kind].keyed {
		return append(b, k.key[:]...)
	}
	return binary.BigEndian.AppendUint64(b, k.id)
}

// appendRecord encodes the current version of a record. It returns nil if the record was deleted.
func (m *Machine) appendRecord(b []byte, k recordKey) []byte {
	return recordKinds[k.kind].encode(m, b, k)
}
