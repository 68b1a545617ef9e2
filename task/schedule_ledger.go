package task

import "github.com/rowlock/rowlock/task/internal/wire"

// LedgerOutcome is the outcome of a tick.
type LedgerOutcome uint8

// The outcomes. Their numbers are part of the state file's format.
const (
	// TickFired means that the tick created its task.
	TickFired LedgerOutcome = iota
	// TickSkipped means that the overlap policy or the queue refused the tick. The entry's code
	// gives the reason.
	TickSkipped
	// TickMissed means that the tick was too late.
	TickMissed
	// TickQueued means that the tick waits for earlier tasks. Another entry follows when it fires.
	TickQueued

	outcomesOfTicks
)

var ledgerOutcomeNames = [outcomesOfTicks]string{"fired", "skipped", "missed", "queued"}

// String returns the name that users see.
func (o LedgerOutcome) String() string {
	if o < outcomesOfTicks {
		return ledgerOutcomeNames[o]
	}
	return "invalid"
}

// TickOrigin is where a tick came from.
type TickOrigin uint8

// The origins. Their numbers are part of the state file's format.
const (
	// FromTick is a regular tick.
	FromTick TickOrigin = iota
	// FromTrigger is a manual trigger.
	FromTrigger
	// FromBackfill is a backfilled tick.
	FromBackfill
	// FromRetry is the copy of a finished run. It requires levelCopiedInputs.
	FromRetry

	originCount
)

var tickOriginNames = [originCount]string{"tick", "trigger", "backfill", "retry"}

// String returns the name that users see.
func (o TickOrigin) String() string {
	if o < originCount {
		return tickOriginNames[o]
	}
	return "invalid"
}

// IsLate reports whether the origin adds a run to a past tick. Such a run neither holds back a tick
// nor counts for the schedule's health.
func (o TickOrigin) IsLate() bool { return o == FromBackfill || o == FromRetry }

// LedgerEntry records the outcome of a tick or of a run of missed ticks.
type LedgerEntry struct {
	Sequence uint64 // position in the schedule's ledger, from 1
	Nominal  Time
	Outcome  LedgerOutcome
	Origin   TickOrigin
	Code     Code // reason for skipping the tick; ScheduleOverlap for a fired tick that replaced outdated runs
	Task     ID   // the created or conflicting task, workflow or batch
	Group    GroupKind
	Late     Duration // delay after the due time, with millisecond resolution
	Missed   uint32   // number of missed ticks, starting at Nominal
	Last     Time     // nominal time of the last missed tick
}

// ledgerBlock is a run of entries that is written and dropped as a whole.
type ledgerBlock struct {
	first uint64 // the sequence of its first entry
	count int
	b     []byte
}

// ledgerBlockEntries is how many entries a block has when it is full.
const ledgerBlockEntries = 16

// ledger holds a schedule's most recent entries, encoded in about 15 bytes each.
type ledger struct {
	next   uint64 // the sequence of the next entry; from 1
	blocks []ledgerBlock
}

// page returns up to limit entries with sequences less than before, newest first. If before is 0,
// it starts at the newest.
func (l *ledger) page(before uint64, limit int) (page []LedgerEntry) {
	for i := len(l.blocks) - 1; i >= 0 && len(page) < limit; i-- {
		block := &l.blocks[i]
		if before != 0 && block.first >= before {
			continue
		}
		entries, err := block.entries()
		if err != nil {
			panic("task: a ledger in memory doesn't decode")
		}
		for j := len(entries) - 1; j >= 0 && len(page) < limit; j-- {
			if before == 0 || entries[j].Sequence < before {
				page = append(page, entries[j])
			}
		}
	}
	return page
}

func (e *LedgerEntry) append(b []byte) []byte {
	kind := byte(e.Outcome)
	kind |= byte(e.Origin) << 4
	kind |= byte(e.Group) << 6
	b = append(b, kind)
	b = append(b, byte(e.Code))
	b = wire.AppendInt(b, e.Nominal/second)
	b = wire.AppendUint(b, uint64(e.Task))
	b = wire.AppendUint(b, uint64(e.Late/1000))
	if e.Outcome == TickMissed {
		b = wire.AppendUint(b, uint64(e.Missed))
		b = wire.AppendInt(b, e.Last/second)
	}
	return b
}

func (e *LedgerEntry) read(r *reader) {
	kind := r.Byte()
	e.Outcome = LedgerOutcome(kind & 15)
	e.Origin = TickOrigin(kind >> 4 & 3)
	e.Group = GroupKind(kind >> 6)
	if e.Outcome >= outcomesOfTicks || e.Origin >= originCount || e.Group >= groupKinds {
		r.Fail()
	}
	e.Code = Code(r.ByteMax(byte(codeCount - 1)))
	e.Nominal = r.seconds()
	e.Task = ID(r.Uint())
	e.Late = Duration(r.UintMax(1<<50)) * 1000
	if e.Outcome == TickMissed {
		e.Missed = uint32(r.UintMax(1<<32 - 1))
		e.Last = r.seconds()
	}
}

// seconds reads a time that was written in seconds.
func (r *reader) seconds() Time {
	v := r.Int()
	if v > maxSeconds || v < -maxSeconds {
		r.Fail()
		return 0
	}
	return v * second
}

// maxSeconds is the largest time in seconds that a Time can hold.
const maxSeconds = (1<<63 - 1) / second

// entries decodes a block.
func (k *ledgerBlock) entries() ([]LedgerEntry, error) {
	r := newReader(k.b)
	var out []LedgerEntry
	for i := range k.count {
		e := LedgerEntry{Sequence: k.first + uint64(i)}
		e.read(&r)
		out = append(out, e)
	}
	return out, r.Done()
}

// recordTick appends an entry to the ledger and trims it.
func (s *schedule) recordTick(m *Machine, e LedgerEntry) {
	if e.Outcome != TickSkipped || e.Code == ScheduleOverlap || e.Code == ScheduleFull {
		e.Group = m.groupOf(e.Task)
	}
	if e.Origin == FromTick && m.level >= LevelQuotaDelays { // a quota may have postponed the due time
		e.Late = max(e.Late, m.now-e.Nominal-s.spec.Jitter)
	}
	l := &s.ledger
	if n := len(l.blocks); n == 0 || l.blocks[n-1].count == ledgerBlockEntries {
		l.blocks = append(l.blocks, ledgerBlock{first: l.next})
		m.schedules.ledgerBlocks++
	}
	k := &l.blocks[len(l.blocks)-1]
	k.b = e.append(k.b)
	k.count++
	l.next++
	m.dirty.ledger(s.id, k.first)
	s.touch(m)
	s.trimLedger(m)
}

// recordCopy records the copy of a finished task as another run of its tick, if the schedule exists.
func (t *scheduleTable) recordCopy(m *Machine, tick tickRef, copied ID) {
	if schedule := t.byName[tick.schedule]; schedule != nil {
		schedule.recordTick(m, LedgerEntry{Nominal: tick.nominal, Outcome: TickFired, Origin: FromRetry, Task: copied})
	}
}

// trimLedger drops the oldest blocks while the remaining ones hold at least policy.Ledger entries.
func (s *schedule) trimLedger(m *Machine) {
	l := &s.ledger
	for len(l.blocks) > 1 && l.next-l.blocks[1].first >= uint64(s.policy.Ledger) {
		m.dirty.ledger(s.id, l.blocks[0].first)
		l.blocks[0] = ledgerBlock{}
		l.blocks = l.blocks[1:]
		m.schedules.ledgerBlocks--
	}
}

// block finds a block by its first sequence.
func (l *ledger) block(first uint64) *ledgerBlock {
	for i := range l.blocks {
		if l.blocks[i].first == first {
			return &l.blocks[i]
		}
	}
	return nil
}
