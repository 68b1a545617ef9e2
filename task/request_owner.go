package task

import (
	"slices"
	"strings"
)

// LevelRequestOwners is the feature level from which request IDs and producers can have an owner.
//
// A response without an owner is shared: it was recorded below this level, or for a caller without a token. A request with an owner falls
// back to the shared response for its ID, so that a retry is deduplicated across the upgrade and while tokens are being enabled.
const LevelRequestOwners = level5

// ownerMark encloses the owner in the key of a recorded response. Request IDs are UTF-8, in which this byte never occurs.
const ownerMark = 0xff

// requestKeyBuffer is large enough for the key of any request that the API accepts, so that building one does not allocate.
const requestKeyBuffer = 256

// appendKey appends the key under which the request's response is recorded.
func (c *Request) appendKey(b []byte) []byte {
	if c.Owner != "" {
		b = append(append(append(b, ownerMark), c.Owner...), ownerMark)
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

// sharedWithOtherSession reports whether replaying the shared response to a Lease would hand out the tasks of another session.
func (m *Machine) sharedWithOtherSession(c *Request) bool {
	lease, ok := c.Command.(*Lease)
	return ok && slices.ContainsFunc(m.SharedResponse(c.ID), func(it Item) bool {
		s := m.index.get(it.ID)
		return s != 0 && it.State == Running && m.heldUnder(m.tasks.at(s), it.Other) && m.sessions.all[m.tasks.at(s).owner].id != lease.Session
	})
}

// HasResponse reports whether the request would be replayed instead of applied.
func (m *Machine) HasResponse(c *Request) bool { return m.recorded(c) != nil }

// SharedResponse returns the items of the response that is recorded for a request ID without an owner, if there is one.
func (m *Machine) SharedResponse(id string) []Item {
	if e := m.recorded(&Request{ID: id}); e != nil {
		return m.replayRequest(e, false).Items
	}
	return nil
}

// claim reports whether owner may use the producer. A producer without an owner goes to the first owner that uses it. A command without
// an owner comes from a caller who needs no token, and may use any producer.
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

// appendOwner ends a command or record with its owner. Without an owner, the encoding is that of earlier levels.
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
