package task

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
)

// AuditNote says who does what. What is longer than it may be is cut: 1 KiB of Reason, 256 bytes of the others.
// From LevelAuditTargets, Target may have 16 KiB.
type AuditNote struct {
	Who     string
	From    string // where the call came from
	Action  string
	Target  string
	Reason  string
	Outcome string // of what isn't a command: how it ended
}

// Audited executes a command, and records who had it executed and what came of it, in one step. Its result is the command's. Without a
// command it only records. It may be in a Request, or have one: a call that is repeated is recorded once. Of a command that has to be
// proposed again (ResolveAgain) nothing is recorded.
type Audited struct {
	Note    AuditNote
	Command Command // nil: none
}

// AuditRecord is what was recorded of an action.
type AuditRecord struct {
	Sequence uint64   // 1 for the first, without gaps
	Position Position // behind the action's entry of the log
	Time     Time
	AuditNote
	// Code is what came of the command; OK if a part of it was done.
	Code    Code
	Changed uint32 // how many tasks or other things it has changed
	// Hash is the SHA-256 of the record and of the hash of the one before: nothing can be changed or left out without all later ones
	// being other ones.
	Hash [sha256.Size]byte
}

// The bounds of the audit. The newest record always stays: the next one's hash follows from it.
const (
	maxAudits      = 50_000
	maxAuditBytes  = 16 << 20
	auditRetention = 400 * 24 * 3600 * second

	maxAuditText   = 256
	maxAuditReason = 1 << 10
)

// audit is the records, oldest first, as the state file has them.
type audit struct {
	entries []auditEntry
	first   uint64            // sequence of entries[0]
	last    [sha256.Size]byte // hash of the newest
	bytes   int               // of all values
	saved   uint64            // sequences below are, or are about to be, in the state file
	gone    []uint64          // sequences in the state file that are dropped
}

type auditEntry struct {
	at    Time
	value []byte // never changed
}

func newAudit() audit { return audit{first: 1, saved: 1} }

func (a *audit) end() uint64 { return a.first + uint64(len(a.entries)) }

// executeAudited executes a command and records it.
func (m *Machine) executeAudited(c *Audited, want bool) Result {
	r := AuditRecord{Sequence: m.audit.end(), Position: EndOf(m.events.index), Time: m.now, AuditNote: c.Note}
	var res Result
	if c.Command != nil {
		if q, ok := c.Command.(*Request); ok && m.HasResponse(q) {
			return m.request(q, want)
		}
		so := m.isSo(Inner(c.Command))
		if res = m.execute(c.Command, want); res.Code == ResolveAgain {
			return res
		}
		if r.Code, r.Changed = res.summary(Inner(c.Command)); so {
			r.Changed = 0
		}
	}
	m.addAudit(r)
	return res
}

func (m *Machine) addAudit(r AuditRecord) {
	for _, text := range []*string{&r.Who, &r.From, &r.Action, &r.Outcome} {
		*text = bounded(*text, maxAuditText)
	}
	r.Target, r.Reason = bounded(r.Target, m.auditTargetLimit()), bounded(r.Reason, maxAuditReason)
	m.audit.add(auditEntry{at: m.now, value: r.append(nil, m.audit.last)})
	m.dirty.bytes += len(m.audit.entries[len(m.audit.entries)-1].value)
	m.trimAudit()
}

// isSo reports whether a command asks for what is so already, and changes nothing.
func (m *Machine) isSo(c Command) bool {
	switch c := c.(type) {
	case *ResumeCluster:
		return !m.suspended()
	case *SetQueueMode:
		q, ok := m.queueNames[c.Queue]
		return ok && q.mode == c.Mode
	case *SetSchedulePaused:
		s, ok := m.schedules.byName[c.Name]
		return ok && s.isSet(c)
	case *DrainSession:
		s, ok := m.sessions.get(c.Session)
		return ok && s.draining
	}
	return false
}

// bounded cuts a text, and leaves out what is no text.
func bounded(s string, most int) string { return strings.ToValidUTF8(s[:min(len(s), most)], "") }

// summary is what came of a command, and how much it has changed.
func (r *Result) summary(c Command) (Code, uint32) {
	if r.isRefusal() {
		if r.Code.Err() != nil {
			return r.Code, 0
		}
		return r.Items[0].Code, 0
	}
	switch c.(type) {
	case *PurgeQueue, *CancelBatch, *CancelWorkflow: // Ticks do it
		return OK, uint32(r.Items[0].Other)
	}
	if len(r.Items) == 0 {
		return OK, 1
	}
	changed := uint32(0)
	for _, i := range r.Items {
		changed += uint32(b2i(i.Code.Err() == nil))
	}
	return OK, changed
}

func (a *audit) add(e auditEntry) {
	a.entries = append(a.entries, e)
	a.bytes += len(e.value)
	a.last = sha256.Sum256(e.value)
}

// trimAudit drops what is too much or too old.
func (m *Machine) trimAudit() {
	a := &m.audit
	for len(a.entries) > 1 && (len(a.entries) > m.bounds.audits || a.bytes > m.bounds.auditBytes || after(a.entries[0].at, auditRetention) <= m.now) {
		a.bytes -= len(a.entries[0].value)
		a.entries[0] = auditEntry{}
		a.entries = a.entries[1:]
		if a.first < a.saved {
			a.gone = append(a.gone, a.first)
		}
		a.first++
	}
}

// next is when the oldest record is too old.
func (a *audit) next() (Time, bool) {
	if len(a.entries) < 2 {
		return 0, false
	}
	return after(a.entries[0].at, auditRetention), true
}

// Audit returns up to limit records behind a sequence, oldest first.
func (m *Machine) Audit(behind uint64, limit int) []AuditRecord {
	a := &m.audit
	n := uint64(len(a.entries))
	from := min(max(behind, a.first-1)-(a.first-1), n)
	return a.read(from, min(from+uint64(max(limit, 0)), n))
}

// AuditBefore returns up to limit records before a sequence, newest first; 0: the newest of all.
func (m *Machine) AuditBefore(before uint64, limit int) []AuditRecord {
	a := &m.audit
	to := uint64(len(a.entries))
	if before != 0 {
		to = min(max(before, a.first)-a.first, to)
	}
	found := a.read(to-min(to, uint64(max(limit, 0))), to)
	slices.Reverse(found)
	return found
}

// read decodes the entries from one place up to another.
func (a *audit) read(from, to uint64) []AuditRecord {
	var found []AuditRecord
	for i := from; i < to; i++ {
		r, _, err := readAudit(a.entries[i].value)
		if err != nil {
			panic("task: an audit record in memory doesn't decode")
		}
		r.Hash = a.last
		if i+1 < uint64(len(a.entries)) { // as the next one has it: a record that was changed shows
			_, r.Hash, _ = readAudit(a.entries[i+1].value)
		}
		found = append(found, r)
	}
	return found
}

// AuditChain returns the sequence of the first record that is kept, and the hash of the one before it.
func (m *Machine) AuditChain() (first uint64, before [sha256.Size]byte) {
	if len(m.audit.entries) > 0 {
		_, before, _ = readAudit(m.audit.entries[0].value)
	}
	return m.audit.first, before
}

// VerifyAudit reports whether adjoining records, oldest first, are what was recorded, given the hash of the one before them. The error
// names the first that isn't.
func VerifyAudit(before [sha256.Size]byte, records []AuditRecord) error {
	var b []byte
	for i := range records {
		r := &records[i]
		if i > 0 && r.Sequence != records[i-1].Sequence+1 {
			return fmt.Errorf("audit record %d follows record %d: the records between them are missing", r.Sequence, records[i-1].Sequence)
		}
		if b = r.append(b[:0], before); sha256.Sum256(b) != r.Hash {
			return fmt.Errorf("audit record %d was modified or does not follow the previous record", r.Sequence)
		}
		before = r.Hash
	}
	return nil
}

// append encodes a record behind the hash of the one before. Its own hash is that of the encoding.
func (r *AuditRecord) append(b []byte, before [sha256.Size]byte) []byte {
	b = append(append(b, recordVersion), before[:]...)
	b = appendInt(appendUint(appendUint(b, r.Sequence), r.Position.Index), r.Time)
	b = appendUint(append(b, byte(r.Code)), uint64(r.Changed))
	return r.AuditNote.append(b)
}

func (n *AuditNote) append(b []byte) []byte {
	for _, text := range []string{n.Who, n.From, n.Action, n.Target, n.Reason, n.Outcome} {
		b = appendBytes(b, text)
	}
	return b
}

func (n *AuditNote) read(r *reader) {
	n.Who, n.From, n.Action, n.Target, n.Reason, n.Outcome = r.string(), r.string(), r.string(), r.string(), r.string(), r.string()
}

// readAudit decodes a record, which aliases its bytes, and the hash of the one before.
func readAudit(b []byte) (a AuditRecord, before [sha256.Size]byte, err error) {
	r := reader{b: b}
	if r.byte() != recordVersion || len(r.b) < len(before) {
		return a, before, errCorrupt
	}
	r.b = r.b[copy(before[:], r.b):]
	a.Sequence, a.Position, a.Time = r.uint(), EndOf(r.uint()), r.int()
	a.Code, a.Changed = Code(r.byte()), uint32(r.uintMax(1<<32-1))
	a.AuditNote.read(&r)
	return a, before, r.done()
}

// appendChanged adds what has changed since the last checkpoint.
func (a *audit) appendChanged(out []Record) []Record {
	for _, sequence := range a.gone {
		out = append(out, Record{Kind: KindAudit, Key: auditKey(sequence)})
	}
	out = a.appendFrom(out, a.saved)
	a.gone, a.saved = nil, a.end()
	return out
}

// appendFrom adds the records from a sequence on.
func (a *audit) appendFrom(out []Record, sequence uint64) []Record {
	for i := max(sequence, a.first) - a.first; i < uint64(len(a.entries)); i++ {
		out = append(out, Record{Kind: KindAudit, Key: auditKey(a.first + i), Value: a.entries[i].value})
	}
	return out
}

func auditKey(sequence uint64) []byte { return binary.BigEndian.AppendUint64(nil, sequence) }

func (l *Loader) audit(sequence uint64, value []byte) error {
	a := &l.m.audit
	r, _, err := readAudit(value)
	if err != nil || r.Sequence != sequence || sequence == 0 {
		return errCorrupt
	}
	if len(a.entries) > 0 && sequence != a.end() {
		if l.repair == nil {
			return errCorrupt
		}
		l.repair.note("audit records before record %d are lost: the log now starts there", sequence)
		for i := range a.entries {
			l.repair.dropped = append(l.repair.dropped, Record{Kind: KindAudit, Key: auditKey(a.first + uint64(i))})
		}
		*a = audit{}
	}
	if len(a.entries) == 0 {
		a.first = sequence
	}
	a.add(auditEntry{at: r.Time, value: bytes.Clone(value)})
	a.saved = a.end()
	return nil
}

// hash is its part in the state hash, which it has from the first record on.
func (a *audit) hash(m *Machine) uint64 {
	if len(a.entries) == 0 {
		return 0
	}
	m.scratch = appendUint(append(m.scratch[:0], a.last[:]...), a.first)
	return hashOf(uint64(KindAudit)<<56, m.scratch)
}

func (c *Audited) encode(b []byte) []byte {
	b = c.Note.append(b)
	if c.Command != nil {
		b = AppendCommand(b, c.Command)
	}
	return b
}

func (c *Audited) decode(r *reader) {
	c.Note.read(r)
	if len(r.b) > 0 {
		c.Command = r.command(opAudited)
	}
}
