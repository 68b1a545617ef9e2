package task

// LevelAuditGroup is the feature level that introduces AuditGroup.
const LevelAuditGroup = level5

// AuditGroup adds one audit record for the commands that follow it in its entry. The record has the sum of their changes, or the first
// refusal if all were refused. Replayed commands do not count, so a repeated request is recorded once. Its own result is empty.
type AuditGroup struct {
	Note     AuditNote
	Commands uint32
}

func (c *AuditGroup) encode(b []byte) []byte { return appendUint(c.Note.append(b), uint64(c.Commands)) }

func (c *AuditGroup) decode(r *reader) {
	c.Note.read(r)
	c.Commands = uint32(r.uintMax(1<<32 - 1))
}

// auditGroup is the record of an AuditGroup whose commands are being applied.
type auditGroup struct {
	record   AuditRecord
	left     uint32
	executed bool
}

// observe is called after each command of an entry. A group ends with its entry at the latest.
func (g *auditGroup) observe(m *Machine, c Command, res *Result, last bool) {
	if g.left == 0 {
		if begin, ok := c.(*AuditGroup); ok {
			*g = auditGroup{record: AuditRecord{AuditNote: begin.Note}, left: begin.Commands}
		}
		return
	}
	if !res.Replayed && res.Code != ResolveAgain {
		code, changed := res.summary(Inner(c))
		if !g.executed || code == OK {
			g.record.Code = code
		}
		g.record.Changed += changed
		g.executed = true
	}
	if g.left--; g.executed && (g.left == 0 || last) {
		g.record.Sequence, g.record.Position, g.record.Time = m.audit.end(), EndOf(m.events.index), m.now
		m.addAudit(g.record)
	}
}
