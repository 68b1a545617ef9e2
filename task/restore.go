package task

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
)

// Timeline is a stretch of a cluster's life: it begins with the cluster, and anew with every restore. What was recorded in the
// old one behind the point that was restored never happened in the new one.
type Timeline struct {
	ID     uint64 // 0: that of the beginning; a later one is greater
	Parent uint64 // that it forked from
	// Index and Time are those of the last entry of the parent that it has, and of the state after it.
	Index uint64
	Time  Time
}

// Counters are those that must never go back: IDs and tokens are never given out twice.
type Counters struct {
	NextID       ID
	LastToken    uint64
	LastSession  uint64
	LastProducer uint64
}

// SpareIDs is by how much the counters of a restored state are ahead of those that are known, for what is given out until then, or
// was given out behind the backup.
const SpareIDs = 1 << 24

// Ahead are the counters of a state that takes the place of one with these.
func (c Counters) Ahead() Counters {
	return Counters{
		NextID: c.NextID + SpareIDs, LastToken: c.LastToken + SpareIDs, LastSession: c.LastSession + SpareIDs, LastProducer: c.LastProducer + SpareIDs,
	}
}

// Counters returns the machine's own.
func (m *Machine) Counters() Counters {
	return Counters{m.nextID, m.lastToken, m.lastSession, m.lastProducer}
}

// Timeline returns the current one.
func (m *Machine) Timeline() Timeline { return m.timeline }

// Restoration is what makes the state of a backup fit to live again.
type Restoration struct {
	Now Time // of the wall clock; the state time is at least this
	// Index is of the last entry of the log that the state has.
	Index uint64
	// Timeline is the new one; it is greater than any that there was.
	Timeline uint64
	// Level is the least feature level of the restored state. It is raised to LevelFeatures at least.
	Level uint32
	// Counters are the least of the restored state: of the state that it takes the place of, if there is one.
	Counters Counters
	Why      string // that the cluster is suspended; at most 1 KiB
}

// idsPerSecond is by how much the counters of a restored state are ahead, for each second since 1970: more IDs and tokens than
// a cluster gives out in a second, so that those of after the backup are never given out again.
const idsPerSecond = 1 << 20

// timelineImports is by how many bits the number of imports is apart in two timelines: an import that was prepared with another
// timeline's state is stale.
const timelineImports = 32

// PrepareRestore begins a new timeline with the state of a backup. It isn't a command: it changes a machine that no cluster has
// yet, whose changes are then written to the state file like any other's.
//
//   - Task IDs, session and producer IDs and tokens go on beyond all that can have been given out since the backup.
//   - Leases are over without an attempt burnt, worker sessions are closed, producers are forgotten: no worker's outcome and no
//     producer's repeated call of before is taken.
//   - The cluster is suspended.
//
// ErrNewerLevel: this version doesn't support the level.
func (m *Machine) PrepareRestore(r Restoration) error {
	level := max(m.level, r.Level, LevelFeatures)
	if err := m.admitLevel(level); err != nil {
		return err
	}
	m.timeline = Timeline{ID: max(r.Timeline, m.timeline.ID+1), Parent: m.timeline.ID, Index: r.Index, Time: m.now}
	m.now = max(m.now, r.Now)
	m.stepWakes()
	m.raiseFeatureLevel(&RaiseFeatureLevel{Level: level})
	m.raiseCounters(r.Counters, r.Now)
	m.imports.count = m.timeline.ID << timelineImports
	m.dirty.record(KindImport, 0)
	for _, p := range m.producers { // in any order: each goes
		m.dropProducer(p)
	}
	for _, id := range m.sessions.ids() {
		s, _ := m.sessions.get(id)
		m.endSession(s, nil)
	}
	m.forgetArchived()
	m.suspend(m.now, r.Why)
	m.endAnnounced()
	m.effects = Effects{}
	return nil
}

// InstallImage puts a prepared state file, which every member has by then, in the place of the state, behind the entry: whatever
// else travels in the entry happens before, and is gone. The owner of the machine finds it in Effects; the machine itself
// changes nothing. Code WrongState: the state has reached that timeline already. Code WrongTerm: another member has led since
// the files were given out, and may have taken in members that have none.
type InstallImage struct {
	SHA256   [32]byte // of the file
	Timeline uint64   // that it begins
	Term     uint64   // of the leader that gave out the files
	// Adopt, if set, makes the cluster add its tokens and audit log to those in the file instead of replacing them. See Machine.Adopts.
	Adopt Adoption
}

func (m *Machine) installImage(c *InstallImage) Result {
	if c.Term != m.term {
		return Result{Code: WrongTerm}
	}
	if c.Timeline <= m.timeline.ID {
		return Result{Code: WrongState}
	}
	m.effects.Image = *c
	return Result{}
}

// Kept are the records of the state file that a restore into a running cluster leaves as they are, as this machine has them: those of
// access tokens and settings, so that it neither brings revoked tokens back nor locks anybody out, and the audit.
func (m *Machine) Kept() []Record {
	var kept []Record
	for key, d := range m.documents.byKey {
		if IsKept(KindDocument, key[:]) {
			kept = append(kept, Record{Kind: KindDocument, Key: bytes.Clone(key[:]), Value: d.append(nil)})
		}
	}
	slices.SortFunc(kept, compareRecords)
	return m.audit.appendFrom(kept, 0)
}

// IsKept reports whether a record is one of those that Kept returns, and so gives way to them in a restored state.
func IsKept(k Kind, key []byte) bool {
	if k != KindDocument || len(key) == 0 {
		return k == KindAudit
	}
	space := DocumentSpace(key[0])
	return space == SpaceToken || space == SpaceSetting
}

// Installs reports whether an entry of the log has an InstallImage.
func Installs(entry []byte) bool {
	_, cs, err := readEntry(entry, nil)
	return err == nil && slices.ContainsFunc(cs, func(c Command) bool {
		_, is := Inner(c).(*InstallImage)
		return is
	})
}

// The tags of the counters' fields that came later, of which one that is zero takes no byte. They are part of the formats.
const (
	tagTimeline = iota + 1
	tagSuspension
	tagRequestsEvicted
	tagAbandoned
)

// appendMetaTags encodes the optional fields.
func (m *Machine) appendMetaTags(b []byte) []byte {
	if at := m.requests.evictedUntil; at != 0 {
		b = appendInt(append(b, tagRequestsEvicted), at)
	}
	if len(m.abandoned) > 0 {
		b = appendIDs(append(b, tagAbandoned), m.abandoned)
	}
	if t := m.timeline; t.ID != 0 {
		b = appendUint(appendUint(append(b, tagTimeline), t.ID), t.Parent)
		b = appendInt(appendUint(b, t.Index), t.Time)
	}
	if m.suspended() {
		b = appendBytes(appendInt(append(b, tagSuspension), m.suspension.Since), m.suspension.Why)
	}
	return b
}

func (m *Machine) readMetaTags(r *reader) {
	for len(r.b) > 0 {
		switch r.byte() {
		case tagTimeline:
			m.timeline = Timeline{ID: r.uint(), Parent: r.uint(), Index: r.uint(), Time: r.int()}
			if m.timeline.ID <= m.timeline.Parent {
				r.fail()
			}
		case tagRequestsEvicted:
			m.requests.evictedUntil = r.int()
		case tagAbandoned:
			m.abandoned = r.ids()
		case tagSuspension:
			since, why := r.int(), r.string()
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

// AnyTimeline is the timeline of an entry that says nothing of what its proposer has seen, and is right in all of them. It is
// for entries that are put into the log of a stopped member.
const AnyTimeline = 1<<64 - 1

var (
	// ErrRestored refuses an entry that was proposed before a restore, and lies behind it in the log: what it names may be something
	// else in the state that was restored. It is refused wherever it is executed. It changes nothing, and the log goes on behind it.
	ErrRestored = errors.New("the cluster was restored before this request was applied: check the current state before retrying")
	// ErrMissedRestore refuses an entry that was proposed in a timeline which this state hasn't reached. Nothing behind it may be
	// executed either.
	ErrMissedRestore = errors.New("the state predates a restore that the log has already passed")
)

// judgeTimeline refuses an entry of another timeline than the state's. Invariant: who proposes has the state up to an entry that
// was committed before, so that the state is never behind the entry's timeline.
func (m *Machine) judgeTimeline(h Header) error {
	switch {
	case h.Timeline == AnyTimeline || h.Timeline == m.timeline.ID:
		return nil
	case h.Timeline < m.timeline.ID:
		return ErrRestored
	}
	return fmt.Errorf("%w: the entry belongs to timeline %d, the state to timeline %d", ErrMissedRestore, h.Timeline, m.timeline.ID)
}

// maxSpare bounds AdvanceCounters.Spare.
const maxSpare = 1 << 32

// AdvanceCounters has task IDs, session and producer IDs and tokens go on further ahead. It is for a state that lacks the last
// entries of its cluster: what those gave out is never given out again, and who holds a lease by them is refused. Code Invalid: the
// spare is too large.
type AdvanceCounters struct {
	Spare uint64 // how many of each are skipped at least, at most 2^32
	// Now is the wall clock's time: the counters go on from where those of a restore at that time would.
	Now Time
}

func (m *Machine) advanceCounters(c *AdvanceCounters) Result {
	if c.Spare > maxSpare {
		return Result{Code: Invalid}
	}
	own := m.Counters()
	m.raiseCounters(Counters{
		NextID: own.NextID + ID(c.Spare), LastToken: own.LastToken + c.Spare,
		LastSession: own.LastSession + c.Spare, LastProducer: own.LastProducer + c.Spare,
	}, c.Now)
	return Result{}
}

// raiseCounters has no counter below the least, nor below what a cluster can have given out by then.
func (m *Machine) raiseCounters(least Counters, now Time) {
	floor := uint64(max(now, 0)/second) * idsPerSecond
	m.nextID = max(m.nextID, least.NextID, ID(floor))
	m.lastToken = max(m.lastToken, least.LastToken, floor)
	m.lastSession = max(m.lastSession, least.LastSession, floor)
	m.lastProducer = max(m.lastProducer, least.LastProducer, floor)
}

func (c *AdvanceCounters) encode(b []byte) []byte { return appendInt(appendUint(b, c.Spare), c.Now) }
func (c *AdvanceCounters) decode(r *reader)       { c.Spare, c.Now = r.uint(), r.int() }
