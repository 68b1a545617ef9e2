package task

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"math"
	"slices"
)

// The audit log is a chain without gaps, whose oldest records are dropped at its limits. One team's
// many changes could thus evict the records of all other teams. To prevent that, a record moves to
// the reserve instead if its team has at most half of the log. A full reserve drops the oldest
// records of the team that has the largest part of it.
//
// The reserve has gaps, so the hash chain cannot verify it. Each change to the reserve therefore
// adds a seal to the chain: an ordinary record that has a digest of the reserve. A gap that the
// seal does not account for is tampering.
//
// Invariant: if the reserve is not empty, the newest seal describes it and names the first record
// of the chain.

const (
	// sealShare is the fraction of the log that is freed for each seal, which spreads the cost of a
	// seal over many records.
	sealShare = 64
	sealBytes = 512 // exceeds the size of a seal
	// sealDelay is how long expired records stay in the reserve, so that their expiry adds at most
	// one seal a day.
	sealDelay = 24 * 3600 * second

	sealAction = "trim audit log"
	sealFormat = "kept %d records before %d, sha256 %x"

	// keptMark ends the stored value of a record in the reserve.
	keptMark = 1
)

// AuditSeal is a digest of the records that were kept before the first record of the chain.
type AuditSeal struct {
	Count  uint64
	Before uint64            // sequence of the first record of the chain
	Digest [sha256.Size]byte // SHA-256 of the hashes of the kept records, oldest first
}

// Seal returns the seal that a record contains, if it is one.
func (r *AuditRecord) Seal() (s AuditSeal, ok bool) {
	if r.Action != sealAction {
		return s, false
	}
	var digest []byte
	_, err := fmt.Sscanf(r.Target, sealFormat, &s.Count, &s.Before, &digest)
	return s, err == nil && copy(s.Digest[:], digest) == len(digest)
}

// keptEntry is a record in the reserve.
type keptEntry struct {
	auditEntry
	sequence uint64
	hash     [sha256.Size]byte
	unsaved  bool
}

// cost returns a record's size, or the size that corresponds to one record of the count limit if
// that is larger.
func (e *auditEntry) cost() int { return max(len(e.value), maxAuditBytes/maxAudits) }

// expireAudit drops the expired records. If that adds a seal, the log may exceed its count and size
// limits until the next record is added, because no timer enforces them.
func (m *Machine) expireAudit() {
	if m.level < levelTeams {
		m.trimAudit(m.bounds.audits, m.bounds.auditBytes)
		return
	}
	m.trimAudit(math.MaxInt, math.MaxInt)
}

// trimAudit enforces the age limit of the audit log, and the given limits on its count and size.
func (m *Machine) trimAudit(count, bytes int) {
	a := &m.audit
	first := a.firstSequence
	full := m.dropAudits(count, bytes)
	if len(a.kept) == 0 || (a.firstSequence == first && a.keptUntil() > m.now) {
		return
	}
	if full {
		m.dropAudits(count-count/sealShare-1, bytes-bytes/sealShare-sealBytes)
	}
	m.trimReserve()
	digest := sha256.New()
	for i := range a.kept {
		digest.Write(a.kept[i].hash[:])
	}
	target := fmt.Sprintf(sealFormat, len(a.kept), a.firstSequence, digest.Sum(nil))
	m.appendAudit(AuditRecord{
		Sequence: a.nextSequence(), Position: EndOf(m.events.index), Time: m.now,
		AuditNote: AuditNote{Who: "cluster", Action: sealAction, Target: target, Outcome: "done"},
	})
}

// dropAudits removes the oldest records from the chain while they have expired or it exceeds a
// limit, and reports whether it did exceed one.
func (m *Machine) dropAudits(count, bytes int) (full bool) {
	a := &m.audit
	for len(a.entries) > 1 {
		e := a.entries[0]
		expired := after(e.at, auditRetention) <= m.now
		if !expired && len(a.entries) <= count && a.bytes <= bytes {
			break
		}
		full = full || !expired
		if !expired && !e.isSeal && m.level >= levelTeams && 2*a.costByTeam[e.team] <= a.totalCost {
			kept := e
			kept.value = append(slices.Clip(e.value), keptMark)
			a.keep(kept, a.firstSequence, true)
			m.dirty.bytes += len(kept.value)
		} else if a.firstSequence < a.savedBelow {
			a.deleted = append(a.deleted, a.firstSequence)
		}
		a.updateTotals(&e, -1)
		a.entries[0] = auditEntry{}
		a.entries = a.entries[1:]
		a.firstSequence++
	}
	return full
}

func (a *audit) keep(e auditEntry, sequence uint64, unsaved bool) {
	a.kept = append(a.kept, keptEntry{e, sequence, sha256.Sum256(e.value[:e.hashedLen]), unsaved})
	a.scopeHashSum += e.scopeHash
}

// keptUntil returns when the reserve must next be trimmed for age. It must not be empty.
func (a *audit) keptUntil() Time { return after(a.kept[0].at, auditRetention+sealDelay) }

// trimReserve drops the expired records of the reserve, and then the oldest ones of the largest
// holders until it is within its limits.
func (m *Machine) trimReserve() {
	a := &m.audit
	type holder struct {
		cost    int
		entries []*keptEntry
	}
	var holders []*holder
	byTeam := map[Team]*holder{}
	count := 0
	bytes := 0
	drop := func(e *keptEntry) {
		a.deleted = append(a.deleted, e.sequence)
		a.scopeHashSum -= e.scopeHash
		e.value = nil
	}
	for i := range a.kept {
		e := &a.kept[i]
		if after(e.at, auditRetention) <= m.now {
			drop(e)
			continue
		}
		h := byTeam[e.team]
		if h == nil {
			h = &holder{}
			byTeam[e.team] = h
			holders = append(holders, h)
		}
		h.cost += e.cost()
		h.entries = append(h.entries, e)
		count++
		bytes += len(e.value)
	}
	for count > Reserve(m.bounds.audits) || bytes > Reserve(m.bounds.auditBytes) {
		h := slices.MaxFunc(holders, func(x, y *holder) int { return cmp.Compare(x.cost, y.cost) })
		e := h.entries[0]
		h.cost -= e.cost()
		h.entries = h.entries[1:]
		count--
		bytes -= len(e.value)
		drop(e)
	}
	a.kept = slices.DeleteFunc(a.kept, func(e keptEntry) bool { return e.value == nil })
}

// KeptAudit returns up to limit records of the reserve with sequences greater than after, oldest
// first. They are older than the records that Audit returns.
func (m *Machine) KeptAudit(after uint64, limit int) []AuditRecord {
	from, found := m.audit.findKept(after)
	rest := m.audit.kept[from+b2i(found):]
	return readKept(rest[:min(max(limit, 0), len(rest))])
}

// KeptAuditBefore is like AuditBefore for the records of the reserve.
func (m *Machine) KeptAuditBefore(before uint64, limit int) []AuditRecord {
	to := len(m.audit.kept)
	if before != 0 {
		to, _ = m.audit.findKept(before)
	}
	found := readKept(m.audit.kept[to-min(max(limit, 0), to) : to])
	slices.Reverse(found)
	return found
}

func (a *audit) findKept(sequence uint64) (int, bool) {
	return slices.BinarySearchFunc(a.kept, sequence, func(e keptEntry, s uint64) int { return cmp.Compare(e.sequence, s) })
}

func readKept(entries []keptEntry) (found []AuditRecord) {
	for i := range entries {
		r, before, err := readAudit(entries[i].value)
		if err != nil {
			panic("task: an audit record in memory doesn't decode")
		}
		r.Hash = entries[i].hash
		r.PreviousHash = before
		found = append(found, r)
	}
	return found
}

// appendKept appends the records of the reserve. Unless all is set, it appends only the unsaved
// records, and marks them as saved.
func (a *audit) appendKept(out []Record, all bool) []Record {
	for i := range a.kept {
		if e := &a.kept[i]; all || e.unsaved {
			out = append(out, Record{Kind: KindAudit, Key: auditKey(e.sequence), Value: e.value})
			if !all {
				e.unsaved = false
			}
		}
	}
	return out
}
