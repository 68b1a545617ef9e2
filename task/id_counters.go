package task

import "github.com/rowlock/rowlock/task/internal/wire"

// A cluster can be replaced by an empty one, a backup or a copy of its directories while its
// clients and workers keep running. The replacement does not know which values its predecessor
// issued, and a copy cannot be told from a restart. The counters therefore follow the clock: each
// leader starts by raising them to idsPerSecond times the Unix time, which is more than any earlier
// cluster has reached.

// Counters holds the counters that must never decrease, so that IDs and tokens are never issued
// twice.
type Counters struct {
	NextID       ID
	LastToken    uint64
	LastSession  uint64
	LastProducer uint64
}

const (
	// idsPerSecond exceeds the number of IDs and tokens that a cluster can issue per second.
	idsPerSecond = 1 << 20
	// maxClockID is the value for a day in 2097. No clock raises a counter above it, so that a
	// wrong one cannot exhaust the 52 bits of an ID, or the integers that JavaScript represents
	// exactly.
	maxClockID = 1<<52 - 1<<48
	// maxSpare bounds AdvanceCounters.Spare.
	maxSpare = 1 << 32
)

// SpareIDs is the margin by which the counters of a restored state exceed the known values. It
// covers the values issued after the backup, or until the restore takes effect.
const SpareIDs = 1 << 24

// Ahead returns c advanced by SpareIDs. These are the minimum counters for a state that replaces a
// state with the counters c.
func (c Counters) Ahead() Counters { return c.plus(SpareIDs) }

func (c Counters) plus(n uint64) Counters {
	return Counters{NextID: c.NextID + ID(n), LastToken: c.LastToken + n, LastSession: c.LastSession + n, LastProducer: c.LastProducer + n}
}

// After returns counters that exceed the values issued until now, both by a cluster that had the
// counters c at the time then, and by any other cluster whose counters follow the clock. A counter
// that was ahead of the clock, as after an import, stays ahead by as much, so that two copies of it
// that start at different times still differ.
func (c Counters) After(then, now Time) Counters {
	floor := idsAt(now)
	passed := floor - min(idsAt(then), floor)
	raise := func(v uint64) uint64 {
		if to := max(floor, v+passed); to <= maxClockID {
			return to
		}
		return v
	}
	return Counters{ID(raise(uint64(c.NextID))), raise(c.LastToken), raise(c.LastSession), raise(c.LastProducer)}
}

// idsAt returns the value of a counter that has followed the clock until t.
func idsAt(t Time) uint64 {
	t = max(t, 0)
	return uint64(t/second)*idsPerSecond + uint64(t%second)*idsPerSecond/uint64(second)
}

// currentCounters returns the machine's current counters.
func (m *Machine) currentCounters() Counters {
	return Counters{m.nextID, m.lastToken, m.lastSession, m.lastProducer}
}

// hasAssignedIDs reports whether the cluster has ever had a task, or anything else that takes its
// ID from the same counter.
func (m *Machine) hasAssignedIDs() bool { return m.nextID > max(m.firstID, 1) || m.imports.any() }

// AdvanceCounters skips task, session and producer IDs and tokens that another history of the
// cluster may have issued. The code is Invalid if Spare is too large.
type AdvanceCounters struct {
	Spare uint64 // minimum number of values to skip; at most 2^32
	// Now is the wall clock time. The counters advance at least as far as a restore at that time
	// would move them.
	Now Time
	// Least has the minimum value of each counter. The task IDs that it skips do not count for
	// hasAssignedIDs.
	Least Counters
}

func (c *AdvanceCounters) level() uint32 {
	if c.Least != (Counters{}) {
		return LevelClockIDs
	}
	return LevelFeatures
}

func (*AdvanceCounters) opcode() opcode    { return opAdvanceCounters }
func (*AdvanceCounters) creates() creation { return creation{} }
func (*AdvanceCounters) needs(*needWalk)   {}

func (c *AdvanceCounters) apply(m *Machine) Result {
	hasLeast := c.Least != Counters{}
	if c.Spare > maxSpare || (hasLeast && m.level < LevelClockIDs) {
		return Result{Code: Invalid}
	}
	m.raiseCounters(m.currentCounters().plus(c.Spare), c.Now)
	if !hasLeast {
		return Result{}
	}
	if !m.hasAssignedIDs() && c.Least.NextID > m.nextID {
		m.firstID = c.Least.NextID
	}
	m.raiseCounters(c.Least, 0)
	m.placeRestoredMark()
	return Result{}
}

// raiseCounters raises each counter to its value in least, and to the clock's value in the last
// whole second before now.
func (m *Machine) raiseCounters(least Counters, now Time) {
	floor := idsAt(now - now%second)
	m.nextID = max(m.nextID, least.NextID, ID(floor))
	m.lastToken = max(m.lastToken, least.LastToken, floor)
	m.lastSession = max(m.lastSession, least.LastSession, floor)
	m.lastProducer = max(m.lastProducer, least.LastProducer, floor)
}

func (c *AdvanceCounters) encode(b []byte) []byte {
	b = wire.AppendUint(b, c.Spare)
	b = wire.AppendInt(b, c.Now)
	if l := c.Least; l != (Counters{}) {
		b = wire.AppendUint(b, uint64(l.NextID))
		b = wire.AppendUint(b, l.LastToken)
		b = wire.AppendUint(b, l.LastSession)
		b = wire.AppendUint(b, l.LastProducer)
	}
	return b
}

func (c *AdvanceCounters) decode(r *reader) {
	c.Spare = r.Uint()
	c.Now = r.Int()
	if r.Len() == 0 {
		return
	}
	c.Least = Counters{
		NextID:       ID(r.Uint()),
		LastToken:    r.Uint(),
		LastSession:  r.Uint(),
		LastProducer: r.Uint(),
	}
	if c.Least == (Counters{}) { // the encoding is unique
		r.Fail()
	}
}
