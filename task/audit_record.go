package task

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"

	"github.com/rowlock/rowlock/task/internal/statehash"
	"github.com/rowlock/rowlock/task/internal/wire"
)

// auditRecords is the row of KindAudit in recordKinds.
var auditRecords = recordKind{ // encodeRest saves the new records
	load:   func(l *Loader, key, value []byte) error { return l.loadAudit(storedID(key), value) },
	hash:   func(m *Machine) uint64 { return m.audit.hash(m) },
	next:   func(m *Machine) (Time, bool) { return m.audit.nextExpiry() },
	checks: []func(*checker){(*checker).audit},
}

// append encodes the previous record's hash followed by the record. The record's own hash is the
// SHA-256 of this encoding.
func (r *AuditRecord) append(b []byte, before [sha256.Size]byte) []byte {
	b = append(b, recordVersion)
	b = append(b, before[:]...)
	b = wire.AppendUint(b, r.Sequence)
	b = wire.AppendUint(b, r.Position.Index)
	b = wire.AppendInt(b, r.Time)
	b = append(b, byte(r.Code))
	b = wire.AppendUint(b, uint64(r.Changed))
	return r.AuditNote.append(b)
}

// readAudit decodes a record and its predecessor's hash. The record aliases b.
func readAudit(b []byte) (record AuditRecord, before [sha256.Size]byte, err error) {
	r := newReader(b)
	if r.Byte() != recordVersion || r.Len() < len(before) {
		return record, before, wire.ErrCorrupt
	}
	r.Fill(before[:])

	record.Sequence = r.Uint()
	record.Position = EndOf(r.Uint())
	record.Time = r.Int()
	record.Code = Code(r.Byte())
	record.Changed = r.Uint32()
	record.AuditNote.read(&r)
	record.readScope(&r)

	record.Kept = r.Len() == 1 && r.NextIs(keptMark)
	if record.Kept {
		r.Byte()
	}
	return record, before, r.Done()
}

func (n *AuditNote) append(b []byte) []byte {
	for _, text := range []string{n.Who, n.From, n.Action, n.Target, n.Reason, n.Outcome} {
		b = wire.AppendBytes(b, text)
	}
	return b
}

func (n *AuditNote) read(r *reader) {
	n.Who = r.Text()
	n.From = r.Text()
	n.Action = r.Text()
	n.Target = r.Text()
	n.Reason = r.Text()
	n.Outcome = r.Text()
}

// appendScope appends the team and queues, if there are any. In an Audited, either the scope or the
// wrapped command can follow the note. The scope starts with a zero byte, which is not an opcode,
// so that a reader can tell them apart.
func (n *AuditNote) appendScope(b []byte) []byte {
	if n.level() == BaseLevel {
		return b
	}
	b = append(b, 0)
	b = wire.AppendBytes(b, n.Team)
	return wire.AppendBytes(b, n.Queues)
}

// readScope decodes the output of appendScope, which may be empty.
func (n *AuditNote) readScope(r *reader) {
	if !r.NextIs(0) {
		return
	}

	r.Byte()
	n.Team = Team(r.Text())
	n.Queues = Team(r.Text())
	if n.level() == BaseLevel {
		r.Fail()
	}
}

func (n *AuditNote) level() uint32 { return max(teamLevel(n.Team), teamLevel(n.Queues)) }

// auditKey returns the key of a record in the state file. Keys sort by sequence.
func auditKey(sequence uint64) []byte { return binary.BigEndian.AppendUint64(nil, sequence) }

// appendChanged appends the records that were added or dropped since the last checkpoint, and marks
// them as saved.
func (a *auditLog) appendChanged(out []Record) []Record {
	for _, sequence := range a.deleted {
		out = append(out, Record{Kind: KindAudit, Key: auditKey(sequence)})
	}
	out = a.appendKept(out, false /* all */)
	out = a.appendFrom(out, a.savedBelow)

	a.deleted = nil
	a.savedBelow = a.nextSequence()
	return out
}

// appendFrom appends the records starting at sequence.
func (a *auditLog) appendFrom(out []Record, sequence uint64) []Record {
	for i := max(sequence, a.firstSequence) - a.firstSequence; i < uint64(len(a.entries)); i++ {
		out = append(out, Record{
			Kind:  KindAudit,
			Key:   auditKey(a.firstSequence + i),
			Value: a.entries[i].value,
		})
	}
	return out
}

// appendAdopted appends the records of the chain, renumbered to follow those of an adopted log. Each
// includes the hash of the one before it, so renumbering changes every record.
func (a *auditLog) appendAdopted(out []Record, adoption Adoption) []Record {
	sequence := adoption.Sequence
	previousHash := adoption.Hash
	for _, record := range a.page(0 /* after */, len(a.entries)) {
		sequence++
		record.Sequence = sequence
		value := record.append(nil, previousHash)
		previousHash = sha256.Sum256(value) // a record's hash omits its scope
		value = record.appendScope(value)
		out = append(out, Record{Kind: KindAudit, Key: auditKey(sequence), Value: value})
	}
	return out
}

// loadAudit loads one record of the audit log. Records arrive by ascending sequence.
func (l *Loader) loadAudit(sequence uint64, value []byte) error {
	log := &l.m.audit
	record, _, err := readAudit(value)
	if err != nil {
		return wire.ErrCorrupt
	}
	if record.Sequence != sequence || sequence == 0 {
		return wire.ErrCorrupt
	}

	// The records of the reserve are older than those of the chain, so they must come first.
	if record.Kept {
		if len(log.entries) > 0 {
			return wire.ErrCorrupt
		}
		log.keep(newAuditEntry(&record, bytes.Clone(value)), sequence, false /* unsaved */)
		return nil
	}

	// The chain has no gaps, so a repair drops all the records before a gap.
	if len(log.entries) > 0 && sequence != log.nextSequence() {
		if l.repair == nil {
			return wire.ErrCorrupt
		}
		l.repair.note("audit records before record %d are lost: the log now starts there", sequence)
		loaded := log.appendKept(nil, true /* all */)
		loaded = log.appendFrom(loaded, 0)
		for _, lost := range loaded {
			l.repair.dropped = append(l.repair.dropped, Record{Kind: KindAudit, Key: lost.Key})
		}
		*log = auditLog{}
	}

	if len(log.entries) == 0 {
		log.firstSequence = sequence
	}
	log.push(newAuditEntry(&record, bytes.Clone(value)))
	log.savedBelow = log.nextSequence()
	return nil
}

// hash returns the audit log's contribution to the state hash, which is 0 for an empty log.
func (a *auditLog) hash(m *Machine) uint64 {
	if len(a.entries) == 0 {
		return 0
	}
	m.scratch = append(m.scratch[:0], a.lastHash[:]...)
	m.scratch = wire.AppendUint(m.scratch, a.firstSequence)
	return statehash.Of(uint64(KindAudit)<<56, m.scratch) + a.scopeHashSum
}

func (c *Audited) encode(b []byte) []byte {
	b = c.Note.append(b)
	b = c.Note.appendScope(b)
	if c.Command != nil {
		b = AppendCommand(b, c.Command)
	}
	return b
}

func (c *Audited) decode(r *reader) {
	c.Note.read(r)
	c.Note.readScope(r)
	if r.Len() > 0 {
		c.Command = r.command(opAudited)
	}
}

func (c *AuditGroup) encode(b []byte) []byte {
	b = c.Note.append(b)
	b = wire.AppendUint(b, uint64(c.Commands))
	return c.Note.appendScope(b)
}

func (c *AuditGroup) decode(r *reader) {
	c.Note.read(r)
	c.Commands = r.Uint32()
	c.Note.readScope(r)
}
