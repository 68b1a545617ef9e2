package task

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"slices"
)

// recordKey identifies a state file record that is held entirely in memory, by id or by key depending on its kind.
type recordKey struct {
	kind Kind
	id   uint64
	key  uniqueKey
}

// recordSet is the set of changed records, in the order of their first change.
type recordSet struct {
	order series[recordKey]
	has   map[recordKey]struct{}
	peak  int // largest size that the set has had
}

func newRecordSet() recordSet { return recordSet{has: map[recordKey]struct{}{}} }

func (s *recordSet) add(k recordKey) {
	n := len(s.has)
	if s.has[k] = struct{}{}; len(s.has) == n {
		return
	}
	s.order.push(k)
	s.peak = max(s.peak, n+1)
}

// take removes and returns the first key. Go maps never shrink, so a large map is replaced once it is empty.
func (s *recordSet) take() recordKey {
	k := *s.order.at(0)
	s.order.shift()
	if delete(s.has, k); len(s.has) == 0 && s.peak > maxSpareSlots {
		*s = newRecordSet()
	}
	return k
}

func (d *dirtySet) record(k Kind, id uint64) { d.records.add(recordKey{kind: k, id: id}) }

// keyed marks a record that is identified by a key as changed.
func (d *dirtySet) keyed(k Kind, key uniqueKey) { d.records.add(recordKey{kind: k, key: key}) }

func (d *dirtySet) unique(key uniqueKey) { d.keyed(KindUnique, key) }

// Prepare encodes changed records in advance, so that Freeze has few left to encode. There can be very many changed records, such as one
// for each of a million fair keys. A record that changes again is encoded again.
//
// Each call encodes up to n records, plus the growth of the backlog since the previous call, so repeated calls finish under any load.
// Prepare reports whether at most n records remain. It needs the write lock, which may be released between calls.
func (m *Machine) Prepare(n int) bool {
	d := &m.dirty
	for range n + max(m.unprepared()-d.unprepared, 0) {
		if !m.encodeNext() {
			break
		}
	}
	d.unprepared = m.unprepared()
	return d.unprepared <= n
}

// unprepared returns how many records Freeze would have to encode.
func (m *Machine) unprepared() int {
	l := &m.requests
	return m.dirty.records.order.len() + len(l.deleted) + int(l.end()-max(l.saved, l.first))
}

// encodeNext encodes the current version of one changed record. It returns false if there is none.
func (m *Machine) encodeNext() bool {
	d, l := &m.dirty, &m.requests
	if d.records.order.len() > 0 {
		k := d.records.take()
		v := m.appendRecord(m.scratch[:0], k)
		d.addVersion(k.kind, k.append(nil), v)
		if v != nil {
			m.scratch = v
		}
		return true
	}
	if last := len(l.deleted) - 1; last >= 0 {
		d.addVersion(KindRequest, requestKey(l.deleted[last]), nil)
		l.deleted = l.deleted[:last]
		return true
	}
	l.saved = max(l.saved, l.first)
	if l.saved == l.end() {
		return false
	}
	m.scratch = l.entries.at(int(l.saved - l.first)).append(m.scratch[:0])
	d.addVersion(KindRequest, requestKey(l.saved), m.scratch)
	l.saved++
	return true
}

// addVersion adds a record to the next checkpoint, superseding any earlier version of it.
func (d *dirtySet) addVersion(kind Kind, key, value []byte) {
	r := Record{Kind: kind, Key: d.copyBytes(key)}
	if value != nil {
		r.Value = d.copyBytes(value)
	}
	d.versions.push(r)
}

// encodeRest encodes all changes that Prepare has not encoded.
func (m *Machine) encodeRest() {
	for m.encodeNext() {
	}
	m.scratch = m.appendMeta(m.scratch[:0])
	m.dirty.addVersion(KindMeta, []byte{0}, m.scratch)
	for _, r := range m.audit.appendChanged(nil) {
		m.dirty.versions.push(r)
	}
	m.dirty.unprepared = math.MaxInt // changes before the next Prepare do not count as backlog growth
}

// lastVersions returns the last version of each record, sorted by kind and key.
func lastVersions(versions *series[Record]) []Record {
	type version struct {
		Record
		number int
	}
	all := make([]version, versions.len())
	for i := range all {
		all[i] = version{*versions.at(i), i}
	}
	slices.SortFunc(all, func(a, b version) int {
		return cmp.Or(compareRecords(a.Record, b.Record), cmp.Compare(a.number, b.number))
	})
	last := make([]Record, 0, len(all))
	for i := range all {
		if next := i + 1; next == len(all) || compareRecords(all[next].Record, all[i].Record) != 0 {
			last = append(last, all[i].Record)
		}
	}
	return last
}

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
