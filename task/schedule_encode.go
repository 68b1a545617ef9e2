package task

import "slices"

func (s *ScheduleSpec) append(b []byte) []byte {
	b = appendBytes(b, s.Expression)
	b = appendBytes(b, s.TimeZone)
	b = appendInt(b, s.Jitter)
	b = appendInt(b, s.Start)
	return appendInt(b, s.End)
}

func (s *ScheduleSpec) read(r *reader) {
	s.Expression = r.string()
	s.TimeZone = r.string()
	s.Jitter = r.int()
	s.Start = r.int()
	s.End = r.int()
}

func (p *SchedulePolicy) append(b []byte) []byte {
	b = append(b, byte(p.Misfire))
	b = appendUint(b, uint64(p.CatchUp))
	b = appendInt(b, p.Grace)
	b = append(b, byte(p.Overlap))
	return appendUint(b, uint64(p.Ledger))
}

// read decodes the basic fields of the policy, and reports whether optional fields follow.
func (p *SchedulePolicy) read(r *reader) (more bool) {
	misfire := r.byte()
	p.Misfire = MisfirePolicy(misfire &^ moreTerms)
	if p.Misfire >= misfireCount {
		r.fail()
	}
	p.CatchUp = uint32(r.uintMax(1<<32 - 1))
	p.Grace = r.int()
	p.Overlap = OverlapPolicy(r.byteMax(byte(overlapCount - 1)))
	p.Ledger = uint32(r.uintMax(1<<32 - 1))
	return misfire&moreTerms != 0
}

// moreTerms is set in the encoded misfire policy if optional fields follow. Without them, the encoding is the same as below
// LevelScheduleTerms.
const moreTerms = 0x80

// Presence bits of a schedule's optional fields ("terms"), which require LevelScheduleTerms.
const (
	hasDialect = 1 << iota
	hasEnd
	hasGroup     // the template is a TaskGroup
	hasExpandAll // requires LevelScheduleCalendar
	hasDeadline  // requires LevelScheduleHealth

	termsEnd
)

func termsPresence(s *ScheduleSpec, p *SchedulePolicy, group bool) (has uint64) {
	if s.Dialect != DialectFirst {
		has |= hasDialect
	}
	if p.MaxRuns != 0 || p.MaxFailures != 0 {
		has |= hasEnd
	}
	if group {
		has |= hasGroup
	}
	if p.ExpandAll {
		has |= hasExpandAll
	}
	if p.Deadline != 0 {
		has |= hasDeadline
	}
	return has
}

// appendTerms encodes a schedule's spec and policy, and whether its template is a TaskGroup.
func appendTerms(b []byte, s *ScheduleSpec, p *SchedulePolicy, group bool) []byte {
	b = s.append(b)
	at := len(b)
	b = p.append(b)
	more := termsPresence(s, p, group)
	if more == 0 {
		return b
	}
	b[at] |= moreTerms
	b = appendUint(b, more)
	if more&hasDialect != 0 {
		b = append(b, byte(s.Dialect))
	}
	if more&hasEnd != 0 {
		b = appendUint(b, uint64(p.MaxRuns))
		b = appendUint(b, uint64(p.MaxFailures))
	}
	if more&hasDeadline != 0 {
		b = appendInt(b, p.Deadline)
	}
	return b
}

func readTerms(r *reader, s *ScheduleSpec, p *SchedulePolicy) (group bool) {
	s.read(r)
	if !p.read(r) {
		return false
	}
	more := r.uintMax(termsEnd - 1)
	if more&hasDialect != 0 {
		s.Dialect = ScheduleDialect(r.byteMax(byte(dialectCount - 1)))
	}
	if more&hasEnd != 0 {
		p.MaxRuns = uint32(r.uintMax(1<<32 - 1))
		p.MaxFailures = uint32(r.uintMax(1<<32 - 1))
	}
	if more&hasDeadline != 0 {
		p.Deadline = r.int()
	}
	group = more&hasGroup != 0
	p.ExpandAll = more&hasExpandAll != 0
	if more == 0 || more != termsPresence(s, p, group) { // the encoding must be canonical
		r.fail()
	}
	return group
}

func (c *PutSchedule) encode(b []byte) []byte {
	b = appendBytes(b, c.Name)
	b = appendTerms(b, &c.Spec, &c.Policy, c.Group != nil)
	b = c.appendTemplate(b)
	b = appendWithOffset(b, uint64(b2i(c.Paused)), c.Offset)
	b = appendInt(b, c.Next)
	return appendInt(b, c.Due)
}

func (c *PutSchedule) appendTemplate(b []byte) []byte {
	if c.Group != nil {
		return c.Group.append(b)
	}
	return c.Template.append(b)
}

func (c *PutSchedule) decode(r *reader) {
	c.Name = r.string()
	if readTerms(r, &c.Spec, &c.Policy) {
		c.Group = &TaskGroup{}
		c.Group.read(r)
	} else {
		c.Template.read(r)
	}
	paused, offset := r.withOffset(1)
	c.Paused = paused == 1
	c.Offset = offset
	c.Next = r.int()
	c.Due = r.int()
}

func (c *DeleteSchedule) encode(b []byte) []byte { return appendBytes(b, c.Name) }
func (c *DeleteSchedule) decode(r *reader)       { c.Name = r.string() }

func (c *TriggerSchedule) encode(b []byte) []byte {
	b = appendWithOffset(b, uint64(len(c.Name)), c.Offset)
	return append(b, c.Name...)
}

func (c *TriggerSchedule) decode(r *reader) {
	size, offset := r.withOffset(offsetFollows - 1)
	if size > uint64(len(r.b)) {
		r.fail()
		return
	}
	c.Name = string(r.b[:size])
	c.Offset = offset
	r.b = r.b[size:]
}

// offsetFollows is added to a number to indicate that a ZoneOffset follows. Without an offset, the bytes are those of earlier levels.
const offsetFollows = 1 << 32

func appendWithOffset(b []byte, n uint64, offset ZoneOffset) []byte {
	if offset == 0 {
		return appendUint(b, n)
	}
	b = appendUint(b, n|offsetFollows)
	return appendInt(b, int64(offset))
}

// withOffset decodes the output of appendWithOffset. It fails if the number exceeds limit.
func (r *reader) withOffset(limit uint64) (n uint64, offset ZoneOffset) {
	n = r.uint()
	if n&offsetFollows != 0 {
		n &^= offsetFollows
		offset = r.offset()
		if offset == 0 {
			r.fail()
		}
	}
	if n > limit {
		r.fail()
		return 0, 0
	}
	return n, offset
}

func (r *reader) offset() ZoneOffset {
	seconds := r.int()
	if seconds < -maxZoneOffset || seconds > maxZoneOffset {
		r.fail()
		return 0
	}
	return ZoneOffset(seconds)
}

// revisionFollows is added to the encoded paused flag to indicate that Revision follows.
const revisionFollows = 2

func (c *SetSchedulePaused) encode(b []byte) []byte {
	paused := byte(b2i(c.Paused))
	if c.Revision != 0 {
		paused += revisionFollows
	}
	b = appendBytes(b, c.Name)
	b = append(b, paused)
	b = appendInt(b, c.Next)
	b = appendInt(b, c.Due)
	if c.Revision != 0 {
		b = appendUint(b, c.Revision)
	}
	return b
}

func (c *SetSchedulePaused) decode(r *reader) {
	c.Name = r.string()
	paused := r.byteMax(revisionFollows + 1)
	c.Paused = paused%revisionFollows == 1
	c.Next = r.int()
	c.Due = r.int()
	if paused >= revisionFollows {
		c.Revision = r.uint()
	}
}

func (c *BackfillSchedule) encode(b []byte) []byte {
	count := uint64(len(c.Nominals))
	if len(c.Offsets) > 0 {
		count |= offsetFollows
	}
	b = appendBytes(b, c.Name)
	b = appendUint(b, count)
	for i, n := range c.Nominals {
		b = appendInt(b, n)
		if len(c.Offsets) > 0 {
			b = appendInt(b, int64(c.offset(i)))
		}
	}
	return b
}

func (c *BackfillSchedule) decode(r *reader) {
	c.Name = r.string()
	count := r.uint()
	if count == offsetFollows || count&^offsetFollows > uint64(len(r.b)) {
		r.fail()
		return
	}
	c.Nominals = make([]Time, count&^offsetFollows)
	for i := range c.Nominals {
		c.Nominals[i] = r.int()
		if count&offsetFollows != 0 {
			c.Offsets = append(c.Offsets, r.offset())
		}
	}
}

// minScheduleTick is the smallest encoding of a ScheduleTick.
const minScheduleTick = 6

func (c *FireSchedules) encode(b []byte) []byte {
	b = appendUint(b, uint64(len(c.Ticks)))
	for i := range c.Ticks {
		t := &c.Ticks[i]
		b = appendBytes(b, t.Schedule)
		b = appendUint(b, t.Revision)
		b = appendInt(b, t.Nominal)
		b = appendInt(b, t.Next)
		b = appendInt(b, t.Due)
		b = appendWithOffset(b, uint64(t.Missed), t.Offset)
		if t.Missed != 0 {
			b = appendInt(b, t.Last)
		}
	}
	if c.hasRefusals() {
		for i := range c.Ticks {
			b = appendBool(b, c.Ticks[i].OverQuota)
		}
	}
	return b
}

func (c *FireSchedules) hasRefusals() bool {
	return slices.ContainsFunc(c.Ticks, func(t ScheduleTick) bool { return t.OverQuota })
}

func (c *FireSchedules) decode(r *reader) {
	c.Ticks = make([]ScheduleTick, r.uintMax(uint64(len(r.b)/minScheduleTick)))
	for i := range c.Ticks {
		t := &c.Ticks[i]
		t.Schedule = r.string()
		t.Revision = r.uint()
		t.Nominal = r.int()
		t.Next = r.int()
		t.Due = r.int()
		missed, offset := r.withOffset(1<<32 - 1)
		t.Missed = uint32(missed)
		t.Offset = offset
		if t.Missed != 0 {
			t.Last = r.int()
		}
	}
	if len(r.b) == 0 {
		return
	}
	for i := range c.Ticks {
		c.Ticks[i].OverQuota = r.bool()
	}
	if !c.hasRefusals() {
		r.fail()
	}
}
