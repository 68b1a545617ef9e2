package task

// Audited applies a command and adds an audit record for it in the same step. The result is that of
// the wrapped command. Without a command, Audited only adds the record.
//
// An Audited may wrap a Request or be wrapped in one. Either way, a retried request is recorded
// once. Nothing is recorded for a command that returns ResolveAgain.
type Audited struct {
	Note    AuditNote
	Command Command // may be nil
}

func (*Audited) opcode() opcode { return opAudited }

func (c *Audited) creates() creation {
	if c.Command == nil {
		return creation{}
	}
	return c.Command.creates()
}

func (c *Audited) needs(w *needWalk) {
	if c.Command != nil {
		c.Command.needs(w)
	}
}

// apply executes the command and adds its audit record.
func (c *Audited) apply(m *Machine) Result {
	record := AuditRecord{
		Sequence:  m.audit.nextSequence(),
		Position:  EndOf(m.events.index),
		Time:      m.now,
		AuditNote: c.Note,
	}
	if c.Command == nil {
		m.audit.add(m, record)
		return Result{}
	}

	// A retried request was recorded when it was first applied.
	if request, ok := c.Command.(*Request); ok && m.hasResponse(request) {
		return request.apply(m)
	}

	// Only the state before the command shows whether a setting was already in effect.
	setting, ok := Inner(c.Command).(setting)
	noOp := ok && setting.isNoOp(m)

	// A command that changes a schedule reads m.action to note who made the change and why.
	m.action = &c.Note
	result := m.execute(c.Command)
	m.action = nil
	if result.Code == ResolveAgain || (m.level >= levelUnauditedRaces && result.LostRace()) {
		return result
	}

	record.Code, record.Changed = result.auditSummary(Inner(c.Command))
	if noOp {
		record.Changed = 0
	}
	m.audit.add(m, record)
	return result
}

// setting is a command that may request what is already in effect. Its audit record then counts no
// change.
type setting interface{ isNoOp(m *Machine) bool }

// deferring is a command that leaves its changes to later Ticks. Its audit record counts
// Items[0].Other changes.
type deferring interface{ defersChanges() }

// AuditGroup adds one audit record for the commands that follow it in its entry. The record has the
// sum of their changes, or the first refusal if all were refused. Replayed commands do not count,
// so a repeated request is recorded once. The result of the AuditGroup command itself is empty.
type AuditGroup struct {
	Note     AuditNote
	Commands uint32
}

func (*AuditGroup) opcode() opcode    { return opAuditGroup }
func (*AuditGroup) creates() creation { return creation{} }
func (*AuditGroup) needs(*needWalk)   {}

// apply does nothing, because the record depends on the results of the following commands.
// auditGroup.observe collects those results and adds the record.
func (*AuditGroup) apply(*Machine) Result { return Result{} }

// auditGroup is the record of an AuditGroup whose commands are being applied.
type auditGroup struct {
	record       AuditRecord
	commandsLeft uint32 // commands that have not been observed yet; 0 if no group is in progress
	anyExecuted  bool   // a command was neither replayed nor refused with ResolveAgain
}

// observe adds a command's result to the current group, and adds the audit record when the group
// ends. It is called after each command of an entry. last marks the entry's last command, which
// ends the group even if the group expected more commands.
func (g *auditGroup) observe(m *Machine, cmd Command, result *Result, last bool) {
	if g.commandsLeft == 0 {
		if begin, ok := cmd.(*AuditGroup); ok {
			*g = auditGroup{
				record:       AuditRecord{AuditNote: begin.Note},
				commandsLeft: begin.Commands,
			}
		}
		return
	}

	if !result.Replayed && result.Code != ResolveAgain {
		code, changed := result.auditSummary(Inner(cmd))
		if !g.anyExecuted || code == OK {
			g.record.Code = code
		}
		g.record.Changed += changed
		g.anyExecuted = true
	}

	g.commandsLeft--
	groupEnds := g.commandsLeft == 0 || last
	if g.anyExecuted && groupEnds {
		g.record.Sequence = m.audit.nextSequence()
		g.record.Position = EndOf(m.events.index)
		g.record.Time = m.now
		m.audit.add(m, g.record)
	}
}
