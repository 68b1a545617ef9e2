package task

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// A restore replaces a cluster's state with that of a backup:
//
//  1. PrepareRestore changes the backup's state, so that it begins a new Timeline and is suspended.
//  2. In an online restore, every member receives the resulting state file, called the image, and
//     InstallImage makes them switch to it. The cluster keeps its own access tokens and audit log
//     (Kept). A new cluster also takes over, or adopts, those of the backup (Adopts).
//  3. ResumeCluster ends the Suspension.
//
// A log entry names the timeline in which it was proposed, so an entry from before the restore is
// never applied to the restored state (checkTimeline). For example:
//
//	log entry           proposed in   state is in   result
//	Enqueue             timeline 0    timeline 0    applied, and then replaced by the image
//	InstallImage of 7   timeline 0    timeline 0    the state switches to timeline 7
//	Cancel              timeline 0    timeline 7    ErrRestored
//	ResumeCluster       timeline 7    timeline 7    applied

// Timeline is a period of a cluster's history. The first begins with the cluster, and each restore
// begins a new one. Entries of the parent timeline after the restore point are not part of the new
// timeline.
type Timeline struct {
	ID     uint64 // 0 for the first timeline; later ones are greater
	Parent uint64 // timeline that it forked from

	// Index is the last log entry that this timeline inherits from its parent.
	Index uint64
	// Time is the state time after the entry at Index.
	Time Time
}

// Timeline returns the current timeline.
func (m *Machine) Timeline() Timeline { return m.timeline }

// Restoration holds the parameters of PrepareRestore.
type Restoration struct {
	Now Time // wall clock time; the state time is raised to it

	// Index is the last log entry that the state includes.
	Index uint64

	// Timeline is the ID of the new timeline, which must exceed all earlier ones.
	Timeline uint64

	// Level is the minimum feature level of the restored state, which is always at least
	// LevelFeatures.
	Level uint32

	// Counters are lower bounds for the IDs and fencing tokens that the restored state issues. They
	// are derived from the state that it replaces, if there is one.
	Counters Counters

	Why string // reason for the suspension; at most 1 KiB
}

// timelineImportShift gives each timeline its own range of import counts: a restore sets the count
// to the timeline's ID, shifted left by this many bits. An import that was prepared in another
// timeline then has a count that does not match, and is stale.
const timelineImportShift = 32

// PrepareRestore starts a new timeline from the state of a backup. It is not a command: it changes
// a machine that is not yet part of a cluster, and the caller then writes the changes as a normal
// checkpoint.
//
//   - Task, session and producer IDs and tokens advance past all values that may have been issued
//     since the backup.
//   - Leases end without counting an attempt, sessions are closed and producers are dropped.
//     Outcomes and producer retries from before the restore are therefore refused.
//   - The cluster is suspended.
//
// It returns ErrNewerLevel if this version does not support the feature level.
func (m *Machine) PrepareRestore(params Restoration) error {
	level := max(m.level, params.Level, LevelFeatures)
	if err := m.admitLevel(level); err != nil {
		return err
	}

	// The timeline records the backup's state time, so it is set before that time is raised.
	m.timeline = Timeline{
		ID:     max(params.Timeline, m.timeline.ID+1),
		Parent: m.timeline.ID,
		Index:  params.Index,
		Time:   m.now,
	}

	// Advance to the current time, and recheck the rate limits that are due by then, as applying a
	// log entry would. m.jump is 0 if the time of the last clock jump is unknown.
	m.now = max(m.now, params.Now)
	m.jump = 0
	m.stepWakes()
	raise := RaiseFeatureLevel{Level: level}
	raise.apply(m)

	// Clients may still hold IDs, fencing tokens, prepared imports, producers and sessions from
	// before the restore. Advance the counters so that no value is issued twice, and drop the
	// producers and sessions.
	m.raiseCounters(params.Counters, params.Now)
	m.imports.count = m.timeline.ID << timelineImportShift
	m.dirty.markID(KindImport, 0)

	for _, producer := range m.producers { // map order does not matter, because all are dropped
		m.dropProducer(producer)
	}
	for _, id := range m.sessions.ids() {
		session, _ := m.sessions.get(id)
		m.endSession(session, nil /* started */)
	}

	// The progress of the log archive describes the old timeline, so it is reset. The event stream
	// gets a new mark, which tells its positions apart from those of the old timeline.
	m.forgetArchived()
	m.suspend(m.now, params.Why)
	m.markRestore()

	// The machine is not part of a cluster yet, so its effects are discarded.
	m.endAnnouncements()
	m.effects = Effects{}
	return nil
}

// InstallImage replaces the state with a prepared state file, which every member must already have.
// The replacement happens after the entry, so the changes of other commands in the entry are lost.
// The machine itself changes nothing. It passes the command in Effects to its owner, the code that
// calls Apply, which replaces the file.
//
// The code is WrongState if the state has already reached the timeline. It is WrongTerm if the term
// has changed since the file was distributed, because another leader may have added members that
// lack the file.
type InstallImage struct {
	SHA256   [32]byte // of the file
	Timeline uint64   // timeline that the file begins
	Term     uint64   // term of the leader that distributed the file

	// Adopt, if set, makes the cluster add its tokens and audit log to those in the file, instead of
	// replacing those in the file. See Machine.Adopts.
	Adopt Adoption
}

func (*InstallImage) opcode() opcode    { return opInstallImage }
func (*InstallImage) creates() creation { return creation{} }
func (*InstallImage) needs(*needWalk)   {}

func (c *InstallImage) level() uint32 {
	adopts := c.Adopt.Sequence != 0
	if adopts {
		return levelAdoption
	}
	return LevelFeatures
}

func (c *InstallImage) apply(m *Machine) Result {
	if c.Term != m.term {
		return Result{Code: WrongTerm}
	}
	if c.Timeline <= m.timeline.ID {
		return Result{Code: WrongState}
	}
	m.effects.Image = *c
	return Result{}
}

// Kept returns this machine's records that an online restore carries over into the restored state:
// access tokens, settings, quotas and the audit log. Restoring old tokens could revive revoked ones
// or lock users out.
func (m *Machine) Kept() []Record {
	var kept []Record
	for key, document := range m.documents.byKey {
		isKeptQuota := document.Space == SpaceQuota && m.level >= LevelRestoreKeepsQuotas
		if IsKept(KindDocument, key[:]) || isKeptQuota {
			kept = append(kept, Record{
				Kind:  KindDocument,
				Key:   bytes.Clone(key[:]),
				Value: document.append(nil),
			})
		}
	}
	slices.SortFunc(kept, compareRecords)

	// The audit log has two parts: its reserve (audit_reserve.go), and its current records.
	kept = m.audit.appendKept(kept, true /* all */)
	return m.audit.appendFrom(kept, 0)
}

// IsKept reports whether a record is an access token, a setting or part of the audit log. For
// those, an online restore keeps the cluster's own records, and so removes the backup's.
func IsKept(kind Kind, key []byte) bool {
	if kind != KindDocument || len(key) == 0 {
		return kind == KindAudit
	}
	space := DocumentSpace(key[0])
	return space == SpaceToken || space == SpaceSetting
}

// Installs reports whether a log entry contains an InstallImage.
func Installs(entry []byte) bool {
	_, commands, err := readEntry(entry, nil)
	isInstall := func(cmd Command) bool {
		_, ok := Inner(cmd).(*InstallImage)
		return ok
	}
	return err == nil && slices.ContainsFunc(commands, isInstall)
}

// Tags of the meta record's optional fields, which are omitted when zero. They are part of the
// on-disk formats.
const (
	tagTimeline = iota + 1
	tagSuspension
	tagRequestsEvicted
	tagAbandoned
	tagTimeRewind
	tagJump
	tagRewindFloor
	tagFirstID
	tagLastMark
	tagExpiry
	tagCutsAfter
)

// appendMetaTags encodes the optional fields of the meta record.
func (m *Machine) appendMetaTags(b []byte) []byte {
	if at := m.requests.evictedUntil; at != 0 {
		b = append(b, tagRequestsEvicted)
		b = appendInt(b, at)
	}
	if len(m.abandoned) > 0 {
		b = append(b, tagAbandoned)
		b = appendIDs(b, m.abandoned)
	}

	if timeline := m.timeline; timeline.ID != 0 {
		b = append(b, tagTimeline)
		b = appendUint(b, timeline.ID)
		b = appendUint(b, timeline.Parent)
		b = appendUint(b, timeline.Index)
		b = appendInt(b, timeline.Time)
	}

	if m.jump != 0 {
		b = append(b, tagJump)
		b = appendInt(b, m.jump)
	}
	if floor := m.timeRewind.floor; floor != 0 {
		b = append(b, tagRewindFloor)
		b = appendInt(b, floor)
	}

	if m.firstID != 0 {
		b = append(b, tagFirstID)
		b = appendUint(b, uint64(m.firstID))
	}
	if mark := m.lastMark; mark.Mark != 0 {
		b = append(b, tagLastMark)
		b = appendUint(b, mark.Index)
		b = appendUint(b, uint64(mark.Ordinal))
		b = appendInt(b, mark.Mark)
	}

	if m.cutsAfter != 0 {
		b = append(b, tagCutsAfter)
		b = appendInt(b, m.cutsAfter)
	}
	if m.expiry != (deadLetterExpiry{}) {
		b = append(b, tagExpiry)
		b = m.expiry.append(b)
	}
	if m.RewindingTime() {
		b = append(b, tagTimeRewind)
		b = m.timeRewind.append(b)
	}

	if m.isClusterSuspended() {
		b = append(b, tagSuspension)
		b = appendInt(b, m.suspension.Since)
		b = appendBytes(b, m.suspension.Why)
	}
	return b
}

// readMetaTags decodes the output of appendMetaTags.
func (m *Machine) readMetaTags(r *reader) {
	for len(r.b) > 0 {
		switch r.byte() {
		case tagTimeline:
			m.timeline = Timeline{
				ID:     r.uint(),
				Parent: r.uint(),
				Index:  r.uint(),
				Time:   r.int(),
			}
			if m.timeline.ID <= m.timeline.Parent {
				r.fail()
			}
		case tagRequestsEvicted:
			m.requests.evictedUntil = r.int()
		case tagJump:
			m.jump = r.int()
		case tagRewindFloor:
			m.timeRewind.floor = r.int()
		case tagFirstID:
			m.firstID = ID(r.uint())
		case tagLastMark:
			m.lastMark = Position{
				Index:   r.uint(),
				Ordinal: uint32(r.uintMax(entryEnd)),
				Mark:    r.int(),
			}
		case tagCutsAfter:
			m.cutsAfter = r.int()
		case tagExpiry:
			m.expiry.read(r)
		case tagTimeRewind:
			m.timeRewind.read(r)
		case tagAbandoned:
			m.abandoned = r.ids()
		case tagSuspension:
			since := r.int()
			why := r.string()
			if since <= 0 {
				r.fail()
				return
			}
			m.suspend(since, why)
		default:
			r.fail()
		}
	}
}

// AnyTimeline marks an entry that is valid in every timeline because it does not depend on its
// proposer's state. It is used for entries that are appended to the log of a stopped member.
const AnyTimeline = 1<<64 - 1

var (
	// ErrRestored refuses an entry that was proposed before a restore but follows it in the log. Its
	// IDs could refer to other records in the restored state. Every member refuses the entry without
	// changes and continues with the next.
	ErrRestored = errors.New(
		"the cluster was restored before this request was applied: check the current state before retrying")

	// ErrMissedRestore refuses an entry from a timeline that this state has not reached. Later
	// entries must not be applied either.
	ErrMissedRestore = errors.New("the state predates a restore that the log has already passed")
)

// checkTimeline refuses an entry from a timeline other than the state's.
//
// An entry from an earlier timeline was proposed before a restore, and gets ErrRestored. An entry
// from a later timeline should not occur: a proposer's state includes only committed entries, so
// the restore that began the entry's timeline precedes the entry in the log. Such an entry shows
// that this member has missed the restore, and gets ErrMissedRestore.
func (m *Machine) checkTimeline(header Header) error {
	switch {
	case header.Timeline == AnyTimeline || header.Timeline == m.timeline.ID:
		return nil
	case header.Timeline < m.timeline.ID:
		return ErrRestored
	}
	return fmt.Errorf("%w: the entry belongs to timeline %d, the state to timeline %d",
		ErrMissedRestore, header.Timeline, m.timeline.ID)
}

// Adoption says that a cluster takes over the tokens, settings and audit log of a backup. It
// identifies the last record in the backup's audit log, after which the cluster's own records are
// appended. The zero value means that nothing is adopted.
type Adoption struct {
	Sequence uint64
	Hash     [sha256.Size]byte
}

// Adopts decides whether restoring a backup should bring the backup's tokens, settings and audit
// log into this cluster. Only a new cluster adopts them: one that shares no history with the
// backup, has not been restored before, and either has no tokens or has never had a task. Any other
// cluster keeps its own tokens, which are more recent than the backup's.
func (m *Machine) Adopts(backup *Machine) Adoption {
	last := Adoption{Sequence: backup.audit.nextSequence() - 1, Hash: backup.audit.lastHash}
	if m.level < levelAdoption || last.Sequence == 0 {
		return Adoption{}
	}

	restored := m.timeline.ID != 0
	trimmedAudit := m.audit.firstSequence > 1
	inUse := m.TokenRecords() > 0 && m.HasAssignedIDs()
	if restored || trimmedAudit || inUse {
		return Adoption{}
	}

	// The cluster shares history with the backup if it has the backup's oldest audit record.
	oldest := backup.Audit(0, 1)[0]
	if own := m.Audit(oldest.Sequence-1, 1); len(own) > 0 && own[0].Hash == oldest.Hash {
		return Adoption{}
	}
	return last
}

// TokenRecords returns the number of named tokens and OIDC grants.
func (m *Machine) TokenRecords() int {
	if space := m.documents.spaces[SpaceToken]; space != nil {
		return len(space.sorted)
	}
	return 0
}

// KeptAfter is like Kept, but for an adoption. The returned records are added to those of the
// backup: a document replaces the backup's document of the same name, and the audit records are
// renumbered and rehashed to continue the backup's chain.
func (m *Machine) KeptAfter(adoption Adoption) []Record {
	kept := slices.DeleteFunc(m.Kept(), func(r Record) bool { return r.Kind == KindAudit })

	// Each audit record includes the hash of the one before it, so renumbering changes every record.
	sequence := adoption.Sequence
	previousHash := adoption.Hash
	for _, record := range m.Audit(0, len(m.audit.entries)) {
		sequence++
		record.Sequence = sequence
		value := record.append(nil, previousHash)
		previousHash = sha256.Sum256(value) // a record's hash omits its scope
		value = record.appendScope(value)
		kept = append(kept, Record{Kind: KindAudit, Key: auditKey(sequence), Value: value})
	}
	return kept
}

// append encodes an adoption. The zero value takes no bytes.
func (a *Adoption) append(b []byte) []byte {
	if a.Sequence == 0 {
		return b
	}
	b = appendUint(b, a.Sequence)
	return append(b, a.Hash[:]...)
}

// read decodes the output of append, which must be the last field of its input.
func (a *Adoption) read(r *reader) {
	if len(r.b) == 0 {
		return
	}
	a.Sequence = r.uint()
	r.fill(a.Hash[:])
	if a.Sequence == 0 {
		r.fail()
	}
}

// maxSuspendedWhy is the maximum length of Suspension.Why in bytes.
const maxSuspendedWhy = 1 << 10

// Suspension is the state in which a restored cluster starts. Requests can create and change tasks,
// but nothing happens automatically: no task is leased, and timers, schedules, bulk operations,
// callbacks and retention are paused. Worker sessions still open and expire.
//
// Invariant: no task runs while the cluster is suspended.
type Suspension struct {
	Since Time // state time, or 0 if the cluster is not suspended
	Why   string
}

// ResumeCluster ends the suspension. Items[0].Other is 1 if the cluster was suspended, and
// otherwise 0. Overdue work is then handled as after an outage of the same length.
type ResumeCluster struct{}

// Suspended returns the current suspension, or false if the cluster is not suspended.
func (m *Machine) Suspended() (Suspension, bool) { return m.suspension, m.isClusterSuspended() }

func (m *Machine) isClusterSuspended() bool { return m.suspension.Since != 0 }

// suspend begins a suspension. It keeps a truncated copy of why.
func (m *Machine) suspend(since Time, why string) {
	m.suspension = Suspension{
		Since: max(since, 1), // 0 would mean that the cluster is not suspended
		Why:   strings.Clone(cut(why, maxSuspendedWhy)),
	}
}

func (*ResumeCluster) opcode() opcode         { return opResumeCluster }
func (*ResumeCluster) level() uint32          { return LevelFeatures }
func (*ResumeCluster) creates() creation      { return creation{} }
func (*ResumeCluster) needs(*needWalk)        {}
func (*ResumeCluster) isNoOp(m *Machine) bool { return !m.isClusterSuspended() }

// apply ends the suspension, announces the queues with pending tasks and applies the overdue
// retention.
func (*ResumeCluster) apply(m *Machine) Result {
	if !m.isClusterSuspended() {
		return Result{Items: []Item{{}}}
	}

	m.suspension = Suspension{}
	for queue := range m.allQueues() {
		if queue.live[Pending] > 0 {
			m.announce(queue)
		}
		m.enforceRetention(queue)
	}
	return Result{Items: []Item{{Other: 1}}}
}
