package task

import (
	"encoding/binary"
	"slices"
	"strconv"
	"strings"
)

const (
	// requestTTL is how long the response to a request ID is kept.
	requestTTL = 24 * 3600 * second
	// maxRequests limits the number of kept responses. The oldest are dropped first.
	maxRequests = 1_000_000
	// maxRequestExpiry is how many responses one Tick may expire.
	maxRequestExpiry = 65_536
)

// requestLog holds the responses to requests with a request ID, in order of arrival.
type requestLog struct {
	byID    map[string]uint64    // sequence by request key
	entries series[requestEntry] // in order of arrival; the field first is the sequence of entries[0]
	first   uint64
	bytes   int      // estimated memory of the entries
	limit   int      // maxRequests, except in tests
	saved   uint64   // lower sequences are in the state file or in a pending checkpoint
	deleted []uint64 // dropped sequences that must be deleted from the state file

	evictedUntil Time // time of the newest request that EvictFinished has dropped, or 0
}

type requestEntry struct {
	id    string
	at    Time
	code  Code
	items []byte
}

func newRequestLog() requestLog {
	return requestLog{byID: map[string]uint64{}, first: 1, saved: 1, limit: maxRequests}
}

// end returns the sequence of the next request.
func (l *requestLog) end() uint64 { return l.first + uint64(l.entries.len()) }

func requestKey(sequence uint64) []byte { return binary.BigEndian.AppendUint64(nil, sequence) }

func (l *requestLog) next() (Time, bool) {
	if l.entries.len() == 0 {
		return 0, false
	}
	return after(l.entries.at(0).at, requestTTL), true
}

func (l *requestLog) add(e requestEntry) {
	l.byID[e.id] = l.first + uint64(l.entries.len())
	l.entries.push(e)
	l.bytes += e.size()
	if l.entries.len() > l.limit {
		l.drop()
	}
}

// MayHaveForgotten reports whether a request without a recorded response may nevertheless have been
// applied at or after since.
func (m *Machine) MayHaveForgotten(id string, since Time) bool {
	l := &m.requests
	if _, there := l.byID[id]; there {
		return false
	}
	if l.evictedUntil != 0 && since <= l.evictedUntil {
		return true
	}
	// Requests dropped for the count limit are older than all retained ones. Once a retained request
	// expires by age, the log is no longer full. By then the TTL of those dropped requests has
	// elapsed too, so the comparison with requestTTL covers them.
	return since < m.now-requestTTL || l.entries.len() == l.limit && since <= l.entries.at(0).at
}

func (l *requestLog) drop() {
	delete(l.byID, l.entries.at(0).id)
	l.bytes -= l.entries.at(0).size()
	l.entries.shift()
	if l.first < l.saved {
		l.deleted = append(l.deleted, l.first)
	}
	l.first++
}

func (l *requestLog) expire(now Time, limit int) {
	for range limit {
		if at, ok := l.next(); !ok || at > now {
			return
		}
		l.drop()
	}
}

// isRefusal reports whether no part of a command succeeded. A retry of such a command is applied
// again: the cause of the refusal may be gone, and there is no effect to duplicate.
func (r *Result) isRefusal() bool {
	done := func(i Item) bool { return i.Code.Err() == nil }
	return r.Code.Err() != nil || len(r.Items) > 0 && !slices.ContainsFunc(r.Items, done)
}

func (*Request) opcode() opcode      { return opRequest }
func (c *Request) level() uint32     { return max(LevelOf(c.Command), ownerLevel(c.Owner)) }
func (c *Request) creates() creation { return c.Command.creates() }
func (c *Request) needs(w *needWalk) { c.Command.needs(w) }

// apply executes the command, or replays the response that is recorded for its request ID.
func (c *Request) apply(m *Machine) Result {
	if e := m.recorded(c); e != nil {
		return m.replayRequest(e, m.wantResults)
	}
	res := m.execute(c.Command)
	if res.Code != ResolveAgain && (m.level < levelRetryRefusedRequest || !res.isRefusal()) {
		e := requestEntry{id: c.key(), at: m.now, code: res.Code, items: appendItems(nil, res.Items)}
		m.requests.add(e)
	}
	return res
}

func (m *Machine) replayRequest(e *requestEntry, want bool) Result {
	items, err := readItems(e.items)
	if err != nil {
		panic("task: cannot decode a recorded response")
	}
	res := Result{Code: e.code, Items: items, Replayed: true}
	if !want {
		return res
	}
	results := map[ID][]byte{}
	for _, it := range items { // for a Lease, return the tasks that are still leased
		if s := m.index.get(it.ID); it.State == Running && s != 0 && m.heldUnder(m.tasks.at(s), it.Other) {
			res.Leased = append(res.Leased, m.leased(m.tasks.at(s), results, true))
		}
	}
	return res
}

// ownerMark encloses the owner in the key of a recorded response. Request IDs are UTF-8, in which
// this byte never occurs.
const ownerMark = 0xff

// requestKeyBuffer is large enough for the key of any request that the API accepts, so that
// building one does not allocate.
const requestKeyBuffer = 256

// appendKey appends the key under which the request's response is recorded.
func (c *Request) appendKey(b []byte) []byte {
	if c.Owner != "" {
		b = append(b, ownerMark)
		b = append(b, c.Owner...)
		b = append(b, ownerMark)
	}
	return append(b, c.ID...)
}

func (c *Request) key() string { return string(c.appendKey(make([]byte, 0, requestKeyBuffer))) }

// recorded returns the response that the request would replay, or nil.
func (m *Machine) recorded(c *Request) *requestEntry {
	l := &m.requests
	if seq, ok := l.byID[string(c.appendKey(make([]byte, 0, requestKeyBuffer)))]; ok {
		return l.entries.at(int(seq - l.first))
	}
	if c.Owner == "" || c.SkipShared {
		return nil
	}
	if seq, ok := l.byID[c.ID]; ok && !m.sharedWithOtherSession(c) {
		return l.entries.at(int(seq - l.first))
	}
	return nil
}

// sharedWithOtherSession reports whether replaying the shared response to a Lease would hand out
// the tasks of another session.
func (m *Machine) sharedWithOtherSession(c *Request) bool {
	lease, ok := c.Command.(*Lease)
	return ok && slices.ContainsFunc(m.SharedResponse(c.ID), func(it Item) bool {
		s := m.index.get(it.ID)
		return s != 0 && it.State == Running && m.heldUnder(m.tasks.at(s), it.Other) && m.sessions.all[m.tasks.at(s).owner].id != lease.Session
	})
}

// HasResponse reports whether the request would be replayed instead of applied.
func (m *Machine) HasResponse(c *Request) bool { return m.recorded(c) != nil }

// RecordedItems returns the items of the response that the request would replay, if there is one.
func (m *Machine) RecordedItems(c *Request) []Item {
	if e := m.recorded(c); e != nil {
		return m.replayRequest(e, false).Items
	}
	return nil
}

// SharedResponse returns the items of the response that is recorded for a request ID without an
// owner, if there is one.
func (m *Machine) SharedResponse(id string) []Item { return m.RecordedItems(&Request{ID: id}) }

// claim reports whether owner may use the producer. A producer without an owner goes to the first
// owner that uses it. A command without an owner comes from a caller who needs no token, and may
// use any producer.
func (p *producer) claim(owner string) bool {
	if p.owner == "" {
		p.owner = strings.Clone(owner)
	}
	return owner == "" || owner == p.owner
}

func ownerLevel(owner string) uint32 {
	if owner == "" {
		return BaseLevel
	}
	return LevelRequestOwners
}

// appendOwner ends a command or record with its owner. Without an owner, the encoding is that of
// earlier levels.
func appendOwner(b []byte, owner string) []byte {
	if owner == "" {
		return b
	}
	return appendBytes(b, owner)
}

// owner reads what appendOwner wrote.
func (r *reader) owner() string {
	if len(r.b) == 0 {
		return ""
	}
	owner := r.string()
	if owner == "" {
		r.fail()
	}
	return owner
}

// RequestBegun reports whether a command, or another part of the same enqueue request, has been
// applied and is still remembered.
func (m *Machine) RequestBegun(c Command) bool {
	if _, ok := c.(*AuditGroup); ok { // the result depends only on the commands of the group
		return true
	}
	e, _ := Inner(c).(*Enqueue)
	if e != nil && e.Producer != 0 {
		p := m.producers[e.Producer]
		return p != nil && (e.Sequence < p.floor || len(p.responses[e.Sequence]) > 0)
	}
	if a, ok := c.(*Audited); ok {
		c = a.Command
	}
	r, ok := c.(*Request)
	if !ok {
		return false
	}
	first := *r
	if e != nil && e.Part > 0 { // a later part's ID is the first part's ID, followed by "#" and the part's number
		first.ID = strings.TrimSuffix(r.ID, "#"+strconv.FormatUint(uint64(e.Part), 10))
	}
	return m.HasResponse(r) || m.HasResponse(&first)
}
