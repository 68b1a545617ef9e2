package task

import (
	"maps"
	"slices"

	"github.com/rowlock/rowlock/task/internal/container"
	"github.com/rowlock/rowlock/task/internal/statehash"
	"github.com/rowlock/rowlock/task/internal/wire"
)

// This file encodes holds (hold.go), which keep some of a queue's tasks from being leased. The log
// has the commands that place and lift them:
//
//	HoldTasks  queue name | target | duration | reason | set by
//	LiftHold   queue name | target
//	target     scope | name
//
// The state file has one record of KindHold for each hold, under HoldTarget.storedKey:
//
//	version | queue number | target | until | reason | set by | set at | task ID
//
// The version and scope are single bytes. Times and durations are signed varints, in microseconds,
// and the other numbers are unsigned varints. A string is preceded by its length (package wire).
//
// Released encodings never change; tail.go says where new fields go.

// holdRecords is the row of KindHold in recordKinds.
var holdRecords = recordKind{
	keyed: true,
	load: func(l *Loader, key, value []byte) error {
		return l.m.holds.load(l.m, key, value)
	},
	encode: func(m *Machine, b []byte, k recordKey) []byte {
		return m.holds.appendRecord(b, k.key)
	},
	dropQueue: func(m *Machine, q *queue) { q.dropControls(m) },
	hashes:    func(m *Machine) *hashSum { return &m.holds.hashes },
	next:      func(m *Machine) (Time, bool) { return m.holds.next() },
	expire:    func(m *Machine) { m.holds.expire(m) },
	footprint: func(m *Machine) Footprint {
		return Footprint{Controls: uint64(m.controlBytes - m.breakers.footprint())} // includes the key limits
	},
	rewind: rewinder{
		phase: rewindKeys,
		listKeys: func(m *Machine) []uniqueKey {
			return slices.Collect(maps.Keys(m.holds.byStored))
		},
		correctRecord: func(m *Machine, key uniqueKey) { m.holds.rewind(m, key) },
	},
	shrink: func(m *Machine, s *container.Shrinker) {
		container.ShrinkMap(s, &m.holds.byStored)
		container.ShrinkSlice(s, &m.holds.ending)
	},
	checks: []func(*checker){(*checker).holds},
}

// append encodes a target.
func (t HoldTarget) append(b []byte) []byte {
	b = append(b, byte(t.Scope))
	return wire.AppendBytes(b, t.Name)
}

// holdTarget decodes a target. It rejects an unknown scope, and a name if the scope is HoldQueue,
// which would let one queue have several holds on all its tasks.
func (r *reader) holdTarget() HoldTarget {
	target := HoldTarget{
		Scope: HoldScope(r.ByteMax(byte(HoldQueue))),
		Name:  r.Text(),
	}
	strayName := target.Scope == HoldQueue && target.Name != ""
	if target.Scope == 0 || strayName {
		r.Fail()
	}
	return target
}

func (c *HoldTasks) encode(b []byte) []byte {
	b = wire.AppendBytes(b, c.Queue)
	b = c.Target.append(b)
	b = wire.AppendInt(b, c.For)
	b = wire.AppendBytes(b, c.Reason)
	return wire.AppendBytes(b, c.SetBy)
}

func (c *HoldTasks) decode(r *reader) {
	c.Queue = r.Text()
	c.Target = r.holdTarget()
	c.For = r.Int()
	c.Reason = r.Text()
	c.SetBy = r.Text()
}

func (c *LiftHold) encode(b []byte) []byte {
	b = wire.AppendBytes(b, c.Queue)
	return c.Target.append(b)
}

func (c *LiftHold) decode(r *reader) {
	c.Queue = r.Text()
	c.Target = r.holdTarget()
}

// appendRevoke encodes an outcome's Revoke, followed by its Hold if it has one. The high bit of the
// first byte says whether it does.
func (o *Outcome) appendRevoke(b []byte) []byte {
	b = wire.AppendFlagged(b, byte(o.Revoke), o.Hold != nil)
	if o.Hold != nil {
		b = wire.AppendBytes(b, o.Hold.Reason)
	}
	return b
}

// readRevoke decodes the output of appendRevoke.
func (o *Outcome) readRevoke(r *reader) {
	revoke, holds := r.Flagged(byte(revokeCount - 1))
	o.Revoke = RevokeReason(revoke)
	if holds {
		o.Hold = &KeyHold{Reason: r.Text()}
	}
}

// append encodes the record of a hold, which holdTable.load reads.
func (h *hold) append(b []byte) []byte {
	b = append(b, recordVersion)
	b = wire.AppendUint(b, uint64(h.queue))
	b = h.Target.append(b)
	b = wire.AppendInt(b, h.Until)
	b = wire.AppendBytes(b, h.Reason)
	b = wire.AppendBytes(b, h.SetBy)
	b = wire.AppendInt(b, h.SetAt)
	return wire.AppendUint(b, uint64(h.Task))
}

// HashNow returns the hold's part of the state hash. The kind, in the top byte of the seed, keeps
// it apart from other kinds of record with the same bytes.
func (h *hold) HashNow(m *Machine) uint64 {
	m.scratch = h.append(m.scratch[:0])
	return statehash.Of(uint64(KindHold)<<56, m.scratch)
}

// appendRecord encodes the hold with the given key. It returns nil if there is none.
func (t *holdTable) appendRecord(b []byte, key uniqueKey) []byte {
	if hold := t.byStored[key]; hold != nil {
		return hold.append(b)
	}
	return nil
}

// load reads a hold from the state file and puts it in force. Its queue must be loaded already.
func (t *holdTable) load(m *Machine, key, value []byte) error {
	r := newReader(value)
	version := r.Byte()
	queueNumber := r.Uint32()
	active := ActiveHold{
		Target: r.holdTarget(),
		Until:  r.Int(),
		Reason: r.Text(),
		SetBy:  r.Text(),
		SetAt:  r.Int(),
		Task:   ID(r.Uint()),
	}
	if r.Done() != nil || version != recordVersion {
		return wire.ErrCorrupt
	}

	// The queue must exist, because deleting a queue ends its holds.
	if queueNumber == 0 || queueNumber >= uint32(len(m.queues)) {
		return wire.ErrCorrupt
	}
	queue := m.queues[queueNumber]
	if queue == m.tombstone {
		return wire.ErrCorrupt
	}

	// A record under any other key would not be deleted when the hold ends.
	wantKey := active.Target.storedKey(queueNumber)
	if string(key) != string(wantKey[:]) {
		return wire.ErrCorrupt
	}

	t.place(m, queue, active)
	return nil
}
