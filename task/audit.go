package task

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
)

// AuditNote describes who performed which action. Reason is truncated to 1 KiB and the other fields
// to 256 bytes. From LevelAuditTargets on, Target may have 16 KiB.
type AuditNote struct {
	Who     string
	From    string // origin of the request
	Action  string
	Target  string
	Reason  string
	Outcome string // result of an action that has no command

	// Team is charged for the record, and Queues lists the queues that a reader other than an
	// administrator must have to see it. They require Machine.SupportsTeams. The record's hash omits
	// them, so that earlier versions can verify it.
	Team, Queues Team
}

// Audited applies a command and adds an audit record for it in the same step. The result is that of
// the wrapped command. Without a command, Audited only adds the record.
//
// An Audited may wrap a Request or be wrapped in one. Either way, a retried request is recorded
// once. Nothing is recorded for a command that returns ResolveAgain.
type Audited struct {
	Note    AuditNote
	Command Command // may be nil
}

// AuditRecord is one record of the audit log.
type AuditRecord struct {
	Sequence uint64   // starts at 1 and has no gaps
	Position Position // the end of the action's log entry
	Time     Time
	AuditNote
	// Code is the command's result. It is OK if any part of the command succeeded.
	Code    Code
	Changed uint32 // number of tasks or other records changed
	// Hash is the SHA-256 of the previous record's hash and this record. Changing or omitting a
	// record changes all later hashes.
	Hash [sha256.Size]byte
	// Kept marks a record in the reserve. Only such a record has PreviousHash, because its
	// predecessor may be gone.
	Kept         bool
	PreviousHash [sha256.Size]byte
}

// Limits of the audit log. The newest record is always kept, because the next record's hash depends
// on it.
const (
	maxAudits      = 50_000
	maxAuditBytes  = 16 << 20
	auditRetention = 400 * 24 * 3600 * second

	maxAuditText   = 256
	maxAuditReason = 1 << 10
)

// MaxAuditQueues limits the bytes of AuditNote.Queues. A longer list is omitted.
const MaxAuditQueues = 4 << 10

// audit is the audit log, oldest record first, in the encoding of the state file.
type audit struct {
	entries []auditEntry
	first   uint64            // sequence of entries[0]
	last    [sha256.Size]byte // hash of the newest record
	bytes   int               // total size of the values
	saved   uint64            // lower sequences are in the state file or in a pending checkpoint
	deleted []uint64          // dropped sequences that must be deleted from the state file

	held   map[Team]int // cost of the entries, by team
	cost   int          // the sum of held
	kept   []keptEntry  // the reserve, oldest first; see audit_reserve.go
	scopes uint64       // the sum of scopeHash over entries and kept
}

type auditEntry struct {
	at        Time
	value     []byte // immutable
	hashed    int    // length of the part of value that the record's hash covers
	team      Team
	scopeHash uint64 // covers the record's team and queues in the state hash; 0 if it has none
	seal      bool
}

// newAuditEntry returns the entry for a record and its stored value.
func newAuditEntry(r *AuditRecord, value []byte) auditEntry {
	scope := r.appendScope(nil)
	e := auditEntry{
		at:     r.Time,
		value:  value,
		hashed: len(value) - len(scope) - b2i(r.Kept),
		team:   Team(strings.Clone(string(r.Team))),
		seal:   r.Action == sealAction,
	}
	if len(scope) > 0 {
		e.scopeHash = hashOf(r.Sequence, scope)
	}
	return e
}

func newAudit() audit { return audit{first: 1, saved: 1} }

func (a *audit) end() uint64 { return a.first + uint64(len(a.entries)) }

func (*Audited) opcode() opcode  { return opAudited }
func (c *Audited) level() uint32 { return max(LevelAudit, c.Note.level(), LevelOf(c.Command)) }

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
	r := AuditRecord{Sequence: m.audit.end(), Position: EndOf(m.events.index), Time: m.now, AuditNote: c.Note}
	var res Result
	if c.Command != nil {
		if q, ok := c.Command.(*Request); ok && m.HasResponse(q) {
			return q.apply(m)
		}
		s, ok := Inner(c.Command).(setting)
		noOp := ok && s.isNoOp(m)
		m.action = &c.Note
		res = m.execute(c.Command)
		m.action = nil
		if res.Code == ResolveAgain {
			return res
		}
		r.Code, r.Changed = res.summary(Inner(c.Command))
		if noOp {
			r.Changed = 0
		}
	}
	m.addAudit(r)
	return res
}

func (m *Machine) addAudit(r AuditRecord) {
	for _, text := range []*string{&r.Who, &r.From, &r.Action, &r.Outcome} {
		*text = truncateText(*text, maxAuditText)
	}
	r.Target, r.Reason = truncateText(r.Target, m.auditTargetLimit()), truncateText(r.Reason, maxAuditReason)
	r.Team = Team(truncateText(string(r.Team), maxAuditText))
	if len(r.Queues) > MaxAuditQueues {
		r.Queues = ""
	}
	if m.level < levelTeams {
		r.Team = ""
		r.Queues = ""
	}
	m.appendAudit(r)
	m.trimAudit(m.bounds.audits, m.bounds.auditBytes)
}

func (m *Machine) appendAudit(r AuditRecord) {
	value := r.append(nil, m.audit.last)
	value = r.appendScope(value)
	e := newAuditEntry(&r, value)
	m.audit.add(e)
	m.dirty.bytes += len(e.value)
}

// setting is a command that may request what is already in effect. Its audit record then counts no
// change.
type setting interface{ isNoOp(m *Machine) bool }

// deferring is a command that leaves its changes to later Ticks. Its audit record counts
// Items[0].Other changes.
type deferring interface{ defersChanges() }

// truncateText truncates s to at most limit bytes and removes invalid UTF-8.
func truncateText(s string, limit int) string { return strings.ToValidUTF8(s[:min(len(s), limit)], "") }

// summary returns the code and the number of changes to put in the audit record of command c.
func (r *Result) summary(c Command) (Code, uint32) {
	if r.isRefusal() {
		if r.Code.Err() != nil {
			return r.Code, 0
		}
		return r.Items[0].Code, 0
	}
	if _, ok := c.(deferring); ok {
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
	a.count(&e, 1)
	a.last = sha256.Sum256(e.value[:e.hashed])
}

// count adds (sign +1) or subtracts (sign -1) an entry of the chain in the totals.
func (a *audit) count(e *auditEntry, sign int) {
	if a.held == nil {
		a.held = map[Team]int{}
	}
	a.bytes += sign * len(e.value)
	a.cost += sign * e.cost()
	a.scopes += uint64(sign) * e.scopeHash
	a.held[e.team] += sign * e.cost()
	if a.held[e.team] == 0 {
		delete(a.held, e.team)
	}
}

// next returns when the oldest record expires, or false if no record can expire.
func (a *audit) next() (at Time, ok bool) {
	if ok = len(a.entries) > 1; ok {
		at = after(a.entries[0].at, auditRetention)
	}
	if len(a.kept) > 0 && (!ok || a.keptUntil() < at) {
		return a.keptUntil(), true
	}
	return at, ok
}

// Audit returns up to limit records with sequences greater than after, oldest first.
func (m *Machine) Audit(after uint64, limit int) []AuditRecord {
	a := &m.audit
	n := uint64(len(a.entries))
	from := min(max(after, a.first-1)-(a.first-1), n)
	return a.read(from, min(from+uint64(max(limit, 0)), n))
}

// AuditBefore returns up to limit records with sequences less than before, newest first. If before
// is 0, it starts at the newest record.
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

// read decodes entries[from:to].
func (a *audit) read(from, to uint64) []AuditRecord {
	var found []AuditRecord
	for i := from; i < to; i++ {
		r, _, err := readAudit(a.entries[i].value)
		if err != nil {
			panic("task: an audit record in memory doesn't decode")
		}
		r.Hash = a.last
		if i+1 < uint64(len(a.entries)) { // use the hash in the next record, so that tampering is detected
			_, r.Hash, _ = readAudit(a.entries[i+1].value)
		}
		found = append(found, r)
	}
	return found
}

// AuditChain returns the sequence of the oldest retained record and the hash of its predecessor.
func (m *Machine) AuditChain() (first uint64, before [sha256.Size]byte) {
	if len(m.audit.entries) > 0 {
		_, before, _ = readAudit(m.audit.entries[0].value)
	}
	return m.audit.first, before
}

// VerifyAudit checks the hash chain of consecutive records, oldest first, given the hash of their
// predecessor. The error names the first record that fails the check.
func VerifyAudit(before [sha256.Size]byte, records []AuditRecord) error {
	var b []byte
	for i := range records {
		r := &records[i]
		if i > 0 && r.Sequence != records[i-1].Sequence+1 {
			return fmt.Errorf("audit record %d follows record %d: the records between them are missing", r.Sequence, records[i-1].Sequence)
		}
		b = r.append(b[:0], before)
		if sha256.Sum256(b) != r.Hash {
			return fmt.Errorf("audit record %d was modified or does not follow the previous record", r.Sequence)
		}
		before = r.Hash
	}
	return nil
}

// append encodes the previous record's hash followed by the record. The record's own hash is the
// SHA-256 of this encoding.
func (r *AuditRecord) append(b []byte, before [sha256.Size]byte) []byte {
	b = append(b, recordVersion)
	b = append(b, before[:]...)
	b = appendUint(b, r.Sequence)
	b = appendUint(b, r.Position.Index)
	b = appendInt(b, r.Time)
	b = append(b, byte(r.Code))
	b = appendUint(b, uint64(r.Changed))
	return r.AuditNote.append(b)
}

func (n *AuditNote) append(b []byte) []byte {
	for _, text := range []string{n.Who, n.From, n.Action, n.Target, n.Reason, n.Outcome} {
		b = appendBytes(b, text)
	}
	return b
}

func (n *AuditNote) read(r *reader) {
	n.Who = r.string()
	n.From = r.string()
	n.Action = r.string()
	n.Target = r.string()
	n.Reason = r.string()
	n.Outcome = r.string()
}

// appendScope appends the team and queues, if there are any. They start with a zero byte, which is
// not an opcode.
func (n *AuditNote) appendScope(b []byte) []byte {
	if n.level() == BaseLevel {
		return b
	}
	b = append(b, 0)
	b = appendBytes(b, n.Team)
	return appendBytes(b, n.Queues)
}

func (n *AuditNote) readScope(r *reader) {
	if len(r.b) == 0 || r.b[0] != 0 {
		return
	}
	r.byte()
	n.Team = Team(r.string())
	n.Queues = Team(r.string())
	if n.level() == BaseLevel {
		r.fail()
	}
}

func (n *AuditNote) level() uint32 { return max(teamLevel(n.Team), teamLevel(n.Queues)) }

// readAudit decodes a record and its predecessor's hash. The record aliases b.
func readAudit(b []byte) (a AuditRecord, before [sha256.Size]byte, err error) {
	r := reader{b: b}
	if r.byte() != recordVersion || len(r.b) < len(before) {
		return a, before, errCorrupt
	}
	r.fill(before[:])
	a.Sequence = r.uint()
	a.Position = EndOf(r.uint())
	a.Time = r.int()
	a.Code = Code(r.byte())
	a.Changed = r.uint32()
	a.AuditNote.read(&r)
	a.readScope(&r)
	a.Kept = len(r.b) == 1 && r.b[0] == keptMark
	if a.Kept {
		r.byte()
	}
	return a, before, r.done()
}

// appendChanged appends the records that were added or dropped since the last checkpoint, and marks
// them as saved.
func (a *audit) appendChanged(out []Record) []Record {
	for _, sequence := range a.deleted {
		out = append(out, Record{Kind: KindAudit, Key: auditKey(sequence)})
	}
	out = a.appendKept(out, false)
	out = a.appendFrom(out, a.saved)
	a.deleted, a.saved = nil, a.end()
	return out
}

// appendFrom appends the records starting at sequence.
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
	if r.Kept && len(a.entries) == 0 {
		a.keep(newAuditEntry(&r, bytes.Clone(value)), sequence, false)
		return nil
	}
	if r.Kept {
		return errCorrupt
	}
	if len(a.entries) > 0 && sequence != a.end() {
		if l.repair == nil {
			return errCorrupt
		}
		l.repair.note("audit records before record %d are lost: the log now starts there", sequence)
		for _, lost := range a.appendFrom(a.appendKept(nil, true), 0) {
			l.repair.dropped = append(l.repair.dropped, Record{Kind: KindAudit, Key: lost.Key})
		}
		*a = audit{}
	}
	if len(a.entries) == 0 {
		a.first = sequence
	}
	a.add(newAuditEntry(&r, bytes.Clone(value)))
	a.saved = a.end()
	return nil
}

// hash returns the audit log's contribution to the state hash, which is 0 for an empty log.
func (a *audit) hash(m *Machine) uint64 {
	if len(a.entries) == 0 {
		return 0
	}
	m.scratch = append(m.scratch[:0], a.last[:]...)
	m.scratch = appendUint(m.scratch, a.first)
	return hashOf(uint64(KindAudit)<<56, m.scratch) + a.scopes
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
	if len(r.b) > 0 {
		c.Command = r.command(opAudited)
	}
}

// AuditGroup adds one audit record for the commands that follow it in its entry. The record has the
// sum of their changes, or the first refusal if all were refused. Replayed commands do not count,
// so a repeated request is recorded once. The result of the AuditGroup command itself is empty.
type AuditGroup struct {
	Note     AuditNote
	Commands uint32
}

func (*AuditGroup) opcode() opcode    { return opAuditGroup }
func (c *AuditGroup) level() uint32   { return max(LevelAuditGroup, c.Note.level()) }
func (*AuditGroup) creates() creation { return creation{} }
func (*AuditGroup) needs(*needWalk)   {}

// apply does nothing; see auditGroup.observe.
func (*AuditGroup) apply(*Machine) Result { return Result{} }

func (c *AuditGroup) encode(b []byte) []byte {
	b = c.Note.append(b)
	b = appendUint(b, uint64(c.Commands))
	return c.Note.appendScope(b)
}

func (c *AuditGroup) decode(r *reader) {
	c.Note.read(r)
	c.Commands = r.uint32()
	c.Note.readScope(r)
}

// auditGroup is the record of an AuditGroup whose commands are being applied.
type auditGroup struct {
	record   AuditRecord
	left     uint32
	executed bool
}

// observe adds a command's result to the current group, and adds the audit record when the group
// ends. It is called after each command of an entry. last marks the entry's last command, which
// ends the group even if the group expected more commands.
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
	g.left--
	if g.executed && (g.left == 0 || last) {
		g.record.Sequence = m.audit.end()
		g.record.Position = EndOf(m.events.index)
		g.record.Time = m.now
		m.addAudit(g.record)
	}
}

// maxAuditTarget is the maximum length of a target in bytes from LevelAuditTargets on. Any 1,000
// IDs take less than 12 KiB.
const maxAuditTarget = 16 << 10

// auditIDsPrefix precedes the packed IDs at the end of a target. The IDs are part of the target,
// and not a field of their own, so that earlier versions can verify the record's hash.
const auditIDsPrefix = ", ids:"

// AuditTarget appends a set of task IDs to the text of a target. Each run of consecutive IDs is two
// varints, the distance from the end of the previous run and the number of further IDs, and the
// list is in URL-safe base64.
func AuditTarget(text string, ids []ID) string {
	ids = slices.Compact(slices.Sorted(slices.Values(ids)))
	var packed []byte
	for previous := ID(0); len(ids) > 0; {
		more := 0
		for more+1 < len(ids) && ids[more+1] == ids[more]+1 {
			more++
		}
		packed = binary.AppendUvarint(packed, uint64(ids[0]-previous))
		packed = binary.AppendUvarint(packed, uint64(more))
		previous = ids[more]
		ids = ids[more+1:]
	}
	return text + auditIDsPrefix + base64.RawURLEncoding.EncodeToString(packed)
}

// AuditTargetText returns a target without its packed IDs.
func AuditTargetText(target string) string {
	text, _, _ := strings.Cut(target, auditIDsPrefix)
	return text
}

// AuditTargetHas reports whether the packed IDs of a target include id.
func AuditTargetHas(target string, id ID) bool {
	_, encoded, _ := strings.Cut(target, auditIDsPrefix)
	packed, _ := base64.RawURLEncoding.DecodeString(encoded) // a truncated list is valid up to the cut
	for previous := ID(0); ; {
		distance, n := binary.Uvarint(packed)
		if n <= 0 {
			return false
		}
		more, k := binary.Uvarint(packed[n:])
		first := previous + ID(distance)
		if k <= 0 || id < first {
			return false
		}
		if uint64(id-first) <= more {
			return true
		}
		previous = first + ID(more)
		packed = packed[n+k:]
	}
}

// auditTargetLimit is the length at which a target is truncated.
func (m *Machine) auditTargetLimit() int {
	if m.level >= LevelAuditTargets {
		return maxAuditTarget
	}
	return maxAuditText
}
