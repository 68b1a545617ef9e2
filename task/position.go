package task

import (
	"errors"
	"math"
	"strconv"
	"strings"
)

// Position is a point in the event stream, just after the event that it identifies. Index is the
// log entry, and Ordinal is the event's number within that entry, starting at 0. All members apply
// the same entries, so positions are the same on all of them.
//
// Another cluster, a restored one or a copy has other events at the same indexes. Mark tells such
// histories apart: it is the state time of the last event up to the position. It is 0 before the
// cluster reached levelMarks, and until View.Marked has set it.
type Position struct {
	Index   uint64
	Ordinal uint32
	Mark    Time
}

// entryEnd is the ordinal that follows all events of an entry.
const entryEnd = math.MaxUint32

// markBase is the base in which a mark is written.
const markBase = 36

// EndOf returns the position after all events of a log entry, which need not have any.
func EndOf(index uint64) Position { return Position{Index: index, Ordinal: entryEnd} }

// IsEnd reports whether the position is after all events of its entry.
func (p Position) IsEnd() bool { return p.Ordinal == entryEnd }

// Before reports whether p comes before o. It ignores their marks.
func (p Position) Before(o Position) bool {
	return p.Index < o.Index || (p.Index == o.Index && p.Ordinal < o.Ordinal)
}

// String returns the text that ParsePosition reads: "17" is the end of entry 17, and "17.3" is
// after its fourth event. A mark follows a dash, as in "17.3-hpqx2ozy8w".
func (p Position) String() string {
	text := strconv.FormatUint(p.Index, 10)
	if p.Ordinal != entryEnd {
		text += "." + strconv.FormatUint(uint64(p.Ordinal), 10)
	}
	if p.Mark != 0 {
		text += "-" + strconv.FormatInt(p.Mark, markBase)
	}
	return text
}

// ErrBadPosition is returned by ParsePosition for anything that isn't a position.
var ErrBadPosition = errors.New("not a position: use a whole position from a response or an event, such as 17.3-hpqx2ozy8w")

// ParsePosition parses the output of Position.String.
func ParsePosition(s string) (Position, error) {
	s, mark, hasMark := strings.Cut(s, "-")
	index, ordinal, hasOrdinal := strings.Cut(s, ".")
	i, err := strconv.ParseUint(index, 10, 64)
	if err != nil {
		return Position{}, ErrBadPosition
	}
	p := EndOf(i)
	if hasOrdinal {
		o, err := strconv.ParseUint(ordinal, 10, 32)
		if err != nil || o == entryEnd {
			return Position{}, ErrBadPosition
		}
		p.Ordinal = uint32(o)
	}
	if hasMark {
		t, err := strconv.ParseUint(mark, markBase, 63)
		if err != nil || t == 0 {
			return Position{}, ErrBadPosition
		}
		p.Mark = Time(t)
	}
	return p, nil
}

func markOf(t Time) Time { return max(t, 1) }

// markNextEvent gives a new mark to the positions from the next event on. It is called for each
// event, and when the level reaches levelMarks, so that a cluster without events has a mark too.
func (m *Machine) markNextEvent() {
	if m.level < levelMarks {
		return
	}
	l := &m.events
	m.lastMark = Position{Index: l.index, Ordinal: l.ordinal, Mark: markOf(m.now)}
	if l.firstMark.Mark == 0 {
		l.firstMark = m.lastMark
	}
}

// markRestore gives a restored state a new mark. The index at which the state will be installed is
// not known yet.
func (m *Machine) markRestore() {
	if m.level >= levelMarks {
		m.lastMark = Position{Mark: markOf(m.now)}
	}
}

// placeRestoredMark completes markRestore, in the first entry of the restored state's first leader.
func (m *Machine) placeRestoredMark() {
	if m.lastMark.Mark != 0 && m.lastMark.Index == 0 {
		m.lastMark.Index = m.events.index
	}
}
