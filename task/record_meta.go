package task

import "github.com/rowlock/rowlock/task/internal/wire"

// The meta record holds the state that belongs to no other record, such as the feature level and the
// counters. appendMeta (record.go) encodes the fields that have fixed positions. This file encodes
// the optional fields after them, each as a tag byte followed by its value.

// Tags of the meta record's optional fields, which are omitted when zero. They are part of the
// on-disk formats.
const (
	tagTimeline        = iota + 1 // the period of history since the last restore
	tagSuspension                 // since when and why a restored cluster waits to be resumed
	tagRequestsEvicted            // the time of the newest request ID that was evicted
	tagAbandoned                  // the child tasks that are still to be cancelled
	tagTimeRewind                 // the progress of a rewind, which sets the state time back
	tagJump                       // the time since which the state time has not jumped
	tagRewindFloor                // the time at which a rewind caps the events before a jump
	tagFirstID                    // the value to which nextID was raised before its first use
	tagLastMark                   // the latest mark, a time that tells event histories apart
	tagExpiry                     // the state of deleting dead letters after their retention
	tagCutsAfter                  // the time after which recorded errors may be shortened
	tagTimerTurn                  // the queue whose timers have the next turn
)

// appendMetaTags encodes the optional fields of the meta record.
func (m *Machine) appendMetaTags(b []byte) []byte {
	if at := m.requests.evictedUntil; at != 0 {
		b = append(b, tagRequestsEvicted)
		b = wire.AppendInt(b, at)
	}
	if m.journals.hasAbandoned() {
		b = append(b, tagAbandoned)
		b = m.journals.appendAbandoned(b)
	}

	if timeline := m.timeline; timeline.ID != 0 {
		b = append(b, tagTimeline)
		b = wire.AppendUint(b, timeline.ID)
		b = wire.AppendUint(b, timeline.Parent)
		b = wire.AppendUint(b, timeline.Index)
		b = wire.AppendInt(b, timeline.Time)
	}

	if m.jump != 0 {
		b = append(b, tagJump)
		b = wire.AppendInt(b, m.jump)
	}
	if floor := m.timeRewind.floor; floor != 0 {
		b = append(b, tagRewindFloor)
		b = wire.AppendInt(b, floor)
	}

	if m.firstID != 0 {
		b = append(b, tagFirstID)
		b = wire.AppendUint(b, uint64(m.firstID))
	}
	if mark := m.lastMark; mark.Mark != 0 {
		b = append(b, tagLastMark)
		b = wire.AppendUint(b, mark.Index)
		b = wire.AppendUint(b, uint64(mark.Ordinal))
		b = wire.AppendInt(b, mark.Mark)
	}

	if m.cutsAfter != 0 {
		b = append(b, tagCutsAfter)
		b = wire.AppendInt(b, m.cutsAfter)
	}
	if turn := m.timers.nextTurn; turn != 0 {
		b = append(b, tagTimerTurn)
		b = wire.AppendUint(b, uint64(turn))
	}
	if m.expiry != (deadLetterExpiry{}) {
		b = append(b, tagExpiry)
		b = m.expiry.append(b)
	}
	if m.isRewinding() {
		b = append(b, tagTimeRewind)
		b = m.timeRewind.append(b)
	}

	if m.isClusterSuspended() {
		b = append(b, tagSuspension)
		b = wire.AppendInt(b, m.suspension.Since)
		b = wire.AppendBytes(b, m.suspension.Why)
	}
	return b
}

// readMetaTags decodes the output of appendMetaTags.
func (m *Machine) readMetaTags(r *reader) {
	for r.Len() > 0 {
		switch r.Byte() {
		case tagTimeline:
			m.timeline = Timeline{
				ID:     r.Uint(),
				Parent: r.Uint(),
				Index:  r.Uint(),
				Time:   r.Int(),
			}
			if m.timeline.ID <= m.timeline.Parent {
				r.Fail()
			}
		case tagRequestsEvicted:
			m.requests.evictedUntil = r.Int()
		case tagJump:
			m.jump = r.Int()
		case tagRewindFloor:
			m.timeRewind.floor = r.Int()
		case tagFirstID:
			m.firstID = ID(r.Uint())
		case tagLastMark:
			m.lastMark = Position{
				Index:   r.Uint(),
				Ordinal: uint32(r.UintMax(entryEnd)),
				Mark:    r.Int(),
			}
		case tagCutsAfter:
			m.cutsAfter = r.Int()
		case tagTimerTurn:
			m.timers.nextTurn = r.Uint32()
		case tagExpiry:
			m.expiry.read(r)
		case tagTimeRewind:
			m.timeRewind.read(r)
		case tagAbandoned:
			m.journals.readAbandoned(r)
		case tagSuspension:
			since := r.Int()
			why := r.Text()
			if since <= 0 {
				r.Fail()
				return
			}
			m.suspend(since, why)
		default:
			r.Fail()
		}
	}
}
