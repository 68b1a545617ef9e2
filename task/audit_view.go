package task

import (
	"cmp"
	"crypto/sha256"
	"slices"
)

// Audit returns up to limit records with sequences greater than after, oldest first.
func (v View) Audit(after uint64, limit int) []AuditRecord { return v.m.audit.page(after, limit) }

// AuditBefore returns up to limit records with sequences less than before, newest first. If before
// is 0, it starts at the newest record.
func (v View) AuditBefore(before uint64, limit int) []AuditRecord {
	audit := &v.m.audit
	to := uint64(len(audit.entries))
	if before != 0 {
		to = min(max(before, audit.firstSequence)-audit.firstSequence, to)
	}
	from := to - min(to, uint64(max(limit, 0)))

	found := audit.decodeRange(from, to)
	slices.Reverse(found)
	return found
}

// AuditChain returns the sequence of the oldest retained record and the hash of its predecessor.
func (v View) AuditChain() (first uint64, before [sha256.Size]byte) {
	if len(v.m.audit.entries) > 0 {
		_, before, _ = readAudit(v.m.audit.entries[0].value)
	}
	return v.m.audit.firstSequence, before
}

// KeptAudit returns up to limit records of the reserve with sequences greater than after, oldest
// first. They are older than the records that Audit returns.
func (v View) KeptAudit(after uint64, limit int) []AuditRecord {
	from, found := v.m.audit.findKept(after)
	if found {
		from++
	}
	rest := v.m.audit.kept[from:]
	count := min(max(limit, 0), len(rest))
	return readKept(rest[:count])
}

// KeptAuditBefore is like AuditBefore for the records of the reserve.
func (v View) KeptAuditBefore(before uint64, limit int) []AuditRecord {
	to := len(v.m.audit.kept)
	if before != 0 {
		to, _ = v.m.audit.findKept(before)
	}
	count := min(max(limit, 0), to)
	records := readKept(v.m.audit.kept[to-count : to])
	slices.Reverse(records)
	return records
}

// findKept returns the index of the reserve's first record with at least the given sequence, and
// whether that record has exactly this sequence.
func (a *auditLog) findKept(sequence uint64) (int, bool) {
	return slices.BinarySearchFunc(a.kept, sequence, func(entry keptEntry, sequence uint64) int {
		return cmp.Compare(entry.sequence, sequence)
	})
}

// Adopts decides whether restoring a backup should bring the backup's tokens, settings and audit
// log into this cluster. Only a new cluster adopts them: one that shares no history with the
// backup, has not been restored before, and either has no tokens or has never had a task. Any other
// cluster keeps its own tokens, which are more recent than the backup's.
func (v View) Adopts(backup View) Adoption {
	last := Adoption{Sequence: backup.m.audit.nextSequence() - 1, Hash: backup.m.audit.lastHash}
	if last.Sequence == 0 {
		return Adoption{}
	}

	restored := v.m.timeline.ID != 0
	trimmedAudit := v.m.audit.firstSequence > 1
	inUse := v.TokenRecords() > 0 && v.m.hasAssignedIDs()
	if restored || trimmedAudit || inUse {
		return Adoption{}
	}

	// The cluster shares history with the backup if it has the backup's oldest audit record.
	oldest := backup.m.audit.page(0, 1)[0]
	if own := v.m.audit.page(oldest.Sequence-1, 1); len(own) > 0 && own[0].Hash == oldest.Hash {
		return Adoption{}
	}
	return last
}

func (a *auditLog) usage(m *Machine) []Usage {
	var oldest Time
	if len(a.entries) > 0 {
		oldest = a.entries[0].at
	}
	return []Usage{
		evictingLimit("audit_records", len(a.entries), m.bounds.audits, oldest),
		evictingLimit("audit_bytes", a.bytes, m.bounds.auditBytes, oldest),
	}
}
