package clock

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rowlock/rowlock/task"
)

const (
	// Tolerance is how far two clocks may differ and still agree.
	Tolerance = 5 * time.Second
	// maxSlew is the largest forward step of the only voter's clock that is followed, gradually, while the process runs.
	maxSlew = 30 * time.Minute
	// readingLife is how long a voter's response counts.
	readingLife = 3 * time.Second
)

// Agreement estimates the real time from the wall clocks of the voters. It replaces the member's own wall clock wherever the time has a
// lasting effect. See ADR 23.
//
// The estimate advances with the monotonic clock. It moves forward only to a time that a majority of the clocks have reached, and back only
// to a time that a majority have not passed. Without such a majority it keeps running, so a minority can neither advance nor stop it.
//
// Clocks are stored as offsets from the local monotonic clock, which a step of the local wall clock does not affect.
type Agreement struct {
	wall      func() time.Time
	state     func() task.Time
	start     time.Time
	suspended func() time.Duration // total time for which the machine has been suspended

	estimate atomic.Int64
	known    atomic.Bool // a majority has responded at least once

	mu       sync.Mutex // guards the fields below, and writes to those above
	self     string
	voters   []string
	readings map[string]reading
	updated  task.Duration // monotonic time of the last Update
	slept    time.Duration // value of suspended at the last Update
	// jumpSeen is when a quorum was first found to be far ahead of the estimate, if that has not been confirmed or refuted yet.
	jumpSeen task.Duration
	// peak is the highest estimate so far. The only voter's clock may return to it after a backward step.
	peak task.Duration
	// lagging is set while the only voter's clock has been behind the state since the start, as on a machine that boots without the time.
	lagging bool
}

// reading is a voter's clock. The response may have been written at any time during the request, so the offset is a range.
type reading struct {
	low, high task.Duration
	taken     task.Duration
	abstains  bool // the voter responded without its time, as old versions do
}

// NewAgreement returns an Agreement for the member self, with its wall clock and its state time.
func NewAgreement(self string, wall func() time.Time, state func() task.Time) *Agreement {
	return &Agreement{
		self: self, wall: wall, state: state, start: time.Now(), suspended: suspended, slept: suspended(), readings: map[string]reading{},
	}
}

func (a *Agreement) mono() task.Duration { return time.Since(a.start).Microseconds() }

// Now returns the estimate. Until a majority has responded, it returns the wall clock, but no later than the state time.
func (a *Agreement) Now() time.Time {
	if a.known.Load() {
		return time.UnixMicro(a.mono() + a.estimate.Load())
	}
	now := a.wall()
	if state := a.state(); state != 0 && state < now.UnixMicro() {
		return time.UnixMicro(state)
	}
	return now
}

// Known reports whether the estimate is based on a majority's clocks.
func (a *Agreement) Known() bool { return a.known.Load() }

// Measure records the time that ask obtains from a voter. The zero time means that the voter does not report its clock.
func (a *Agreement) Measure(voter string, ask func() (wall time.Time, ok bool)) {
	sent := a.mono()
	wall, ok := ask()
	if !ok {
		return
	}
	received := a.mono()
	a.mu.Lock()
	defer a.mu.Unlock()
	if sent < a.jumpSeen {
		return
	}
	a.readings[voter] = reading{low: wall.UnixMicro() - received, high: wall.UnixMicro() - sent, taken: received, abstains: wall.IsZero()}
}

// own reads this member's clock.
func (a *Agreement) own() reading {
	before := a.mono()
	wall := a.wall().UnixMicro()
	return reading{low: wall - a.mono(), high: wall - before}
}

// poll is the clocks of the voters that have responded recently.
type poll struct {
	clocks []reading
	quorum int // how many clocks decide; 0 if too few voters have responded
}

// poll collects the recent readings. Voters that report no clock count toward the majority that must respond. If the others are then
// fewer than a majority, they decide unanimously.
func (a *Agreement) poll(own reading) (p poll) {
	responded, now := 0, a.mono()
	for _, voter := range a.voters {
		r, ok := a.readings[voter]
		if voter == a.self {
			r = own
		} else if !ok || now-r.taken > readingLife.Microseconds() {
			continue
		}
		if responded++; !r.abstains {
			p.clocks = append(p.clocks, r)
		}
	}
	if majority := len(a.voters)/2 + 1; responded >= majority {
		p.quorum = min(majority, len(p.clocks))
	}
	return p
}

// bounds returns the latest offset that a quorum has certainly reached, the latest that it may have reached, and the earliest that a quorum
// has certainly not passed.
func (p poll) bounds() (floor, possible, ceiling task.Duration) {
	var lows, highs []task.Duration
	for _, r := range p.clocks {
		lows, highs = append(lows, r.low), append(highs, r.high)
	}
	slices.Sort(lows)
	slices.Sort(highs)
	return lows[len(lows)-p.quorum], highs[len(highs)-p.quorum], highs[p.quorum-1]
}

// agrees reports whether the clocks of some quorum are within Tolerance of each other.
func (p poll) agrees() bool {
	return slices.ContainsFunc(p.clocks, func(first reading) bool {
		near := 0
		for _, r := range p.clocks {
			if r.high >= first.low && r.low <= first.high+Tolerance.Microseconds() {
				near++
			}
		}
		return near >= p.quorum
	})
}

// Update revises the estimate from the recent readings of the given voters.
func (a *Agreement) Update(voters []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.voters = voters
	for voter := range a.readings {
		if !slices.Contains(voters, voter) {
			delete(a.readings, voter)
		}
	}
	now, slept := a.mono(), max(a.suspended(), a.slept)
	passed, gap := now-a.updated, (slept - a.slept).Microseconds()
	a.updated, a.slept = now, slept
	a.estimate.Add(gap)
	a.peak += gap

	own := a.own()
	switch p := a.poll(own); {
	case p.quorum == 0:
		return
	case a.alone(p):
		a.followOwn(own.low, a.state()-now, passed)
	default:
		a.followQuorum(p, own, a.state()-now)
	}
	a.known.Store(true)
}

// alone reports whether this member's clock is the only one that counts.
func (a *Agreement) alone(p poll) bool {
	return len(p.clocks) == 1 && slices.Contains(a.voters, a.self)
}

func (a *Agreement) followQuorum(p poll, own reading, state task.Duration) {
	floor, possible, ceiling := p.bounds()
	estimate := a.estimate.Load()
	if !a.known.Load() || !p.agrees() {
		estimate = max(estimate, state) // the log is the only other evidence
	}
	if !p.agrees() { // different wrong clocks are no majority
		floor = slices.MinFunc(p.clocks, func(x, y reading) int { return cmp.Compare(x.low, y.low) }).low
	}
	if a.known.Load() && !a.confirmJump(floor > estimate+Tolerance.Microseconds(), len(p.clocks) == len(a.voters)) {
		return
	}
	estimate = max(min(estimate, ceiling), floor)
	if own.low >= floor && own.low <= possible && abs(own.low-estimate) <= Tolerance.Microseconds() {
		estimate = own.low // the most precise reading, because it has no round trip
	}
	a.estimate.Store(estimate)
	a.peak, a.lagging = estimate, false
}

// confirmJump reports whether the readings can be used. A reading may be of a clock that has been corrected since, so the first readings
// that show a jump are discarded. New ones show whether the quorum's clocks are ahead together. complete means that all voters have one.
func (a *Agreement) confirmJump(jump, complete bool) bool {
	now := max(a.mono(), 1)
	if jump && (a.jumpSeen == 0 || now-a.jumpSeen > readingLife.Microseconds()) {
		a.jumpSeen = now
		clear(a.readings)
		return false
	}
	if jump || complete {
		a.jumpSeen = 0
	}
	return true
}

// followOwn follows a clock that no other confirms. At the start, a jump cannot be told from downtime, so the clock is accepted. After
// that, the monotonic clock exposes a forward step: a small one is slewed, and a large one is ignored.
func (a *Agreement) followOwn(own, state, passed task.Duration) {
	switch step := own - a.peak; {
	case !a.known.Load() || a.lagging:
		a.peak, a.lagging = own, own < state-maxSlew.Microseconds()
	case step <= Tolerance.Microseconds():
		a.peak = max(a.peak, own)
	case step <= maxSlew.Microseconds():
		a.peak += min(step, passed/slewDivisor)
	}
	a.estimate.Store(min(own, a.peak))
}

// Rewound declares the earlier, higher estimates wrong, so that the only voter's clock cannot return to them.
func (a *Agreement) Rewound() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.peak, a.lagging = a.estimate.Load(), false
}

// Verdict is the result of comparing a member's clock with the voters' clocks.
type Verdict uint8

// The verdicts.
const (
	// Unknown means that no majority of the voters has responded recently.
	Unknown Verdict = iota
	// Right means that the clock agrees with a majority.
	Right
	// Wrong means that a majority of the voters' clocks agree on an earlier or later time.
	Wrong
	// Disputed means that no majority agrees, so it is not known which clock is wrong.
	Disputed
	// Jumped means that the only voter's clock has stepped ahead of the estimate.
	Jumped
)

// Judge returns the verdict on this member's clock, and how far the clock is ahead of the estimate.
func (a *Agreement) Judge() (Verdict, time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	own, tolerance := a.own(), Tolerance.Microseconds()
	p := a.poll(own)
	if p.quorum == 0 || !a.known.Load() {
		return Unknown, 0
	}
	offset := time.Duration(own.low-a.estimate.Load()) * time.Microsecond
	switch floor, _, ceiling := p.bounds(); {
	case a.alone(p) && offset > Tolerance:
		return Jumped, offset
	case !p.agrees():
		return Disputed, offset
	case own.high < floor-tolerance || own.low > ceiling+tolerance:
		return Wrong, offset
	}
	return Right, offset
}

func abs(d task.Duration) task.Duration { return max(d, -d) }
