package task

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"math"
	"slices"
)

// The audit log is a chain without gaps, in which each record includes the hash of the previous
// one. The oldest records are dropped when the log reaches its limits. Many changes by one team
// (the clients whose tokens can change the same queues) could thus evict the records of all other
// teams. To prevent that, a record whose team has at most half of the log is not dropped, but moves
// to a second list, the reserve. The code calls such a record kept. A full reserve drops the oldest
// records of the team that has the largest part of the reserve.
//
// The reserve has gaps, so the hash chain cannot verify it. Each change to the reserve therefore
// adds a seal to the chain: an ordinary record that has a digest of the reserve. A gap that the
// seal does not account for is tampering.
//
// Invariant: if the reserve is not empty, the newest seal describes it and names the first record
// of the chain.

const (
	// A full log frees 1/sealShare of its capacity for each seal, which spreads the cost of a seal
	// over many records.
	sealShare = 64
	// sealBytes is the room that is freed for a seal itself, and exceeds its size.
	sealBytes = 512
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
	if _, err := fmt.Sscanf(r.Target, sealFormat, &s.Count, &s.Before, &digest); err != nil {
		return s, false
	}
	copied := copy(s.Digest[:], digest)
	return s, copied == len(digest)
}

// keptEntry is a record in the reserve.
type keptEntry struct {
	auditEntry
	sequence uint64
	hash     [sha256.Size]byte
	unsaved  bool // no checkpoint has it as a record of the reserve yet
}

// cost returns how much of the log a record counts as using. The log limits both bytes and records,
// so a record costs its size, but at least the byte limit divided by the count limit.
func (e *auditEntry) cost() int { return max(len(e.value), maxAuditBytes/maxAudits) }

// expire drops the expired records. If that adds a seal, the log may exceed its count and size
// limits until the next record is added, because no timer enforces them.
func (a *auditLog) expire(m *Machine) {
	if m.level < levelTeams {
		a.trim(m, m.bounds.audits, m.bounds.auditBytes)
		return
	}
	a.trim(m, math.MaxInt, math.MaxInt)
}

// trim enforces the age limit of the audit log, and the given limits on its count and size.
func (a *auditLog) trim(m *Machine, maxCount, maxBytes int) {
	firstBefore := a.firstSequence
	wasFull := a.dropOldest(m, maxCount, maxBytes)
	if len(a.kept) == 0 {
		return
	}

	// The newest seal stays valid while the chain has the same first record, and the reserve does
	// not have to be trimmed for age.
	if a.firstSequence == firstBefore && a.keptUntil() > m.now {
		return
	}

	if wasFull { // make room for the seal, and for the records until the next one
		a.dropOldest(m, maxCount-maxCount/sealShare-1, maxBytes-maxBytes/sealShare-sealBytes)
	}
	a.trimReserve(m)
	a.sealReserve(m)
}

// sealReserve appends a seal that describes the current reserve to the chain.
func (a *auditLog) sealReserve(m *Machine) {
	digest := sha256.New()
	for i := range a.kept {
		digest.Write(a.kept[i].hash[:])
	}

	a.chain(m, AuditRecord{
		Sequence: a.nextSequence(),
		Position: EndOf(m.events.index),
		Time:     m.now,
		AuditNote: AuditNote{
			Who:     "cluster",
			Action:  sealAction,
			Target:  fmt.Sprintf(sealFormat, len(a.kept), a.firstSequence, digest.Sum(nil)),
			Outcome: "done",
		},
	})
}

// dropOldest removes the oldest records from the chain while they have expired or it exceeds a
// limit, and reports whether it did exceed one. The newest record stays, to continue the chain.
func (a *auditLog) dropOldest(m *Machine, maxCount, maxBytes int) (wasFull bool) {
	for len(a.entries) > 1 {
		oldest := a.entries[0]
		expired := after(oldest.at, auditRetention) <= m.now
		withinLimits := len(a.entries) <= maxCount && a.bytes <= maxBytes
		if !expired && withinLimits {
			break
		}
		wasFull = wasFull || !expired

		switch {
		case !expired && a.belongsInReserve(m, &oldest):
			kept := oldest
			kept.value = append(slices.Clip(oldest.value), keptMark)
			a.keep(kept, a.firstSequence, true /* unsaved */)
			m.dirty.bytes += len(kept.value)
		case a.firstSequence < a.savedBelow: // the record is in the state file
			a.deleted = append(a.deleted, a.firstSequence)
		}

		a.updateTotals(&oldest, -1)
		a.entries[0] = auditEntry{}
		a.entries = a.entries[1:]
		a.firstSequence++
	}
	return wasFull
}

// belongsInReserve reports whether a record that leaves the chain before it expires is kept: it is
// not a seal, and its team has at most half of the log.
func (a *auditLog) belongsInReserve(m *Machine, entry *auditEntry) bool {
	if entry.isSeal || m.level < levelTeams {
		return false
	}
	return 2*a.costByTeam[entry.team] <= a.totalCost
}

// keep adds a record to the end of the reserve.
func (a *auditLog) keep(entry auditEntry, sequence uint64, unsaved bool) {
	a.kept = append(a.kept, keptEntry{
		auditEntry: entry,
		sequence:   sequence,
		hash:       sha256.Sum256(entry.value[:entry.hashedLen]),
		unsaved:    unsaved,
	})
	a.scopeHashSum += entry.scopeHash
}

// keptUntil returns when the reserve must next be trimmed for age. It must not be empty.
func (a *auditLog) keptUntil() Time { return after(a.kept[0].at, auditRetention+sealDelay) }

// trimReserve drops the expired records of the reserve. While the reserve exceeds its limits, it
// then drops the oldest record of the team whose records cost the most.
func (a *auditLog) trimReserve(m *Machine) {
	var count, bytes int
	for i := range a.kept {
		entry := &a.kept[i]
		if after(entry.at, auditRetention) <= m.now {
			a.discardKept(entry)
			continue
		}
		count++
		bytes += len(entry.value)
	}

	holders := a.reserveHolders()
	byCost := func(x, y *reserveHolder) int { return cmp.Compare(x.cost, y.cost) }
	for count > Reserve(m.bounds.audits) || bytes > Reserve(m.bounds.auditBytes) {
		largest := slices.MaxFunc(holders, byCost)
		oldest := largest.entries[0]
		largest.cost -= oldest.cost()
		largest.entries = largest.entries[1:]
		count--
		bytes -= len(oldest.value)
		a.discardKept(oldest)
	}

	a.kept = slices.DeleteFunc(a.kept, keptEntry.isDiscarded)
}

// reserveHolder is one team's part of the reserve.
type reserveHolder struct {
	cost    int
	entries []*keptEntry // oldest first
}

// reserveHolders groups the records of the reserve that are not discarded by team. The teams are in
// the order of their oldest records, so every member breaks a tie between them in the same way.
func (a *auditLog) reserveHolders() (holders []*reserveHolder) {
	byTeam := map[Team]*reserveHolder{}
	for i := range a.kept {
		entry := &a.kept[i]
		if entry.isDiscarded() {
			continue
		}
		holder := byTeam[entry.team]
		if holder == nil {
			holder = &reserveHolder{}
			byTeam[entry.team] = holder
			holders = append(holders, holder)
		}
		holder.cost += entry.cost()
		holder.entries = append(holder.entries, entry)
	}
	return holders
}

// discardKept deletes a record of the reserve. It stays in a.kept without its value until
// trimReserve ends, so that the pointers to other records remain valid.
func (a *auditLog) discardKept(entry *keptEntry) {
	a.deleted = append(a.deleted, entry.sequence)
	a.scopeHashSum -= entry.scopeHash
	entry.value = nil
}

func (e keptEntry) isDiscarded() bool { return e.value == nil }

// readKept decodes records of the reserve.
func readKept(entries []keptEntry) (records []AuditRecord) {
	for i := range entries {
		record, previousHash, err := readAudit(entries[i].value)
		if err != nil {
			panic("task: an audit record in memory doesn't decode")
		}
		record.Hash = entries[i].hash
		record.PreviousHash = previousHash
		records = append(records, record)
	}
	return records
}

// appendKept appends the records of the reserve. Unless all is set, it appends only the unsaved
// records, and marks them as saved.
func (a *auditLog) appendKept(out []Record, all bool) []Record {
	for i := range a.kept {
		entry := &a.kept[i]
		if !all && !entry.unsaved {
			continue
		}
		out = append(out, Record{Kind: KindAudit, Key: auditKey(entry.sequence), Value: entry.value})
		if !all {
			entry.unsaved = false
		}
	}
	return out
}
