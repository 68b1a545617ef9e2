package task

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"iter"
	"math"
	"slices"
)

// A race entry's extension lists its candidates, and its ref is 1 if it keeps the losers.
//
// Invariant: a race is decided before any later event changes one of its candidates. A deadline may
// be noticed late, so the decision compares the times at which the candidates ended, not the order
// in which that was applied.

// maxRaceBytes is the size of the largest extension of a race.
const maxRaceBytes = 4 * MaxJournalEntries

func encodeCandidates(numbers []uint32) (b []byte) {
	for _, n := range numbers {
		b = binary.LittleEndian.AppendUint32(b, n)
	}
	return b
}

// candidates returns the numbers of a race's candidates, or nil for other kinds.
func (e entry) candidates() (numbers []uint32) {
	if e.kind() != EntryRace {
		return nil
	}
	for b := e.extension(); len(b) >= 4; b = b[4:] {
		numbers = append(numbers, binary.LittleEndian.Uint32(b))
	}
	return numbers
}

func (e entry) isOpenRace() bool { return e.kind() == EntryRace && e.state() == EntryPending }

func (k EntryKind) canRace() bool { return k == EntrySleep || k == EntrySignal || k == EntryChild }

// admitsRace reports whether all candidates exist and can race, and at least one can win.
func (j journal) admitsRace(candidates []uint32) bool {
	numbers := slices.Compact(slices.Sorted(slices.Values(candidates)))
	found := 0
	open := false
	for _, e := range j.all() {
		if e.kind().canRace() && containsSorted(numbers, e.number()) {
			found++
			open = open || e.state() != EntryCancelled
		}
	}
	return open && found == len(numbers)
}

// withCandidates yields the pending entries that selects accepts, and then the other pending
// candidates of the races among them.
func (j journal) withCandidates(selects func(entry) bool) iter.Seq[entry] {
	return func(yield func(entry) bool) {
		var candidates []uint32
		for _, e := range j.all() {
			if e.state() == EntryPending && selects(e) {
				candidates = append(candidates, e.candidates()...)
				if !yield(e) {
					return
				}
			}
		}
		if len(candidates) == 0 {
			return
		}
		slices.Sort(candidates)
		for _, e := range j.all() {
			if e.state() == EntryPending && !selects(e) && containsSorted(candidates, e.number()) && !yield(e) {
				return
			}
		}
	}
}

// watched yields the entries whose ends can resume a suspended task.
func (j journal) watched() iter.Seq[entry] {
	return j.withCandidates(func(e entry) bool { return e.has(entryAwaited) })
}

// contender is the outcome of a candidate while races are being decided.
type contender struct {
	entry       // aliases the journal
	end    Time // when it ended or reached its deadline, or 0
	won    bool
	cancel bool
}

// contest is a pending race.
type contest struct {
	entry
	field []*contender
	at    Time // when its first candidate ended, or undecided
}

const undecided = math.MaxInt64

// contests returns the pending races in the order in which they can be decided, or nil if none can
// be.
func (j journal) contests(now Time) (races []contest, field map[uint32]*contender) {
	for _, e := range j.all() {
		if e.isOpenRace() {
			races = append(races, contest{entry: e})
			if field == nil {
				field = map[uint32]*contender{}
			}
			for _, n := range e.candidates() {
				field[n] = nil
			}
		}
	}
	if len(races) == 0 {
		return nil, nil
	}
	for _, e := range j.all() {
		if _, races := field[e.number()]; races && e.kind().canRace() && e.state() != EntryCancelled {
			field[e.number()] = &contender{entry: e, end: e.endBy(now)}
		}
	}
	for i := range races {
		for _, n := range races[i].candidates() {
			if c := field[n]; c != nil {
				races[i].field = append(races[i].field, c)
			}
		}
		if winner := races[i].winner(); winner != nil {
			races[i].at = winner.end
		} else if len(races[i].field) > 0 {
			races[i].at = undecided
		}
	}
	if !slices.ContainsFunc(races, func(c contest) bool { return c.at != undecided }) {
		return nil, nil
	}
	slices.SortStableFunc(races, func(a, b contest) int { return cmp.Compare(a.at, b.at) })
	return races, field
}

// endBy returns when an entry ended or reached its deadline, or 0 if it has done neither.
func (e entry) endBy(now Time) Time {
	switch {
	case e.state() != EntryPending:
		return max(e.ended(), 1)
	case e.deadline() <= now: // including none
		return e.deadline()
	}
	return 0
}

// winner returns the candidate that ended first, or nil. Unless the losers are kept, a signal that
// was accepted before the race began beats a timer, because nothing would read the signal
// afterwards.
func (c *contest) winner() (winner *contender) {
	var signal *contender
	for _, k := range c.field {
		if k.cancel || k.end == 0 {
			continue
		}
		if winner == nil || k.end < winner.end {
			winner = k
		}
		if k.isReceived() && k.end <= c.started() && (signal == nil || k.end < signal.end) {
			signal = k
		}
	}
	if signal != nil && winner.kind() == EntrySleep && c.ref() == 0 {
		return signal
	}
	return winner
}

// decide returns the race's new state and value, and updates its contenders.
func (c *contest) decide() (EntryState, []byte) {
	winner := c.winner()
	if winner == nil {
		if slices.ContainsFunc(c.field, func(k *contender) bool { return !k.cancel }) {
			return EntryPending, nil
		}
		return EntryCancelled, nil
	}
	winner.won = true
	decided := max(winner.end, c.started())
	for _, k := range c.field {
		switch {
		case c.ref() != 0 || k.won:
		case k.state() == EntryPending:
			k.cancel = k.cancel || k.end == 0 || k.end > decided
		case k.isReceived() && k.hasMailbox() && k.mark() != markConfirmed: // the winner of an earlier race has reached the handler
			k.cancel = true
		}
	}
	return EntryDone, winnerValue(winner.entry)
}

// winnerValue returns the JSON value of a decided race.
func winnerValue(e entry) []byte {
	kinds := [entryKindCount]string{EntrySleep: "sleep", EntrySignal: "signal", EntryChild: "child"}
	b := append(append([]byte(`{"kind":"`), kinds[e.kind()]...), `","name":"`...)
	for _, c := range e.name() {
		switch {
		case c == '"' || c == '\\':
			b = append(b, '\\', c)
		case c < ' ':
			b = fmt.Appendf(b, `\u%04x`, c)
		default:
			b = append(b, c)
		}
	}
	return append(b, `"}`...)
}

// decideRaces ends the races that have a winner or can have none. The caller calls resumeIfReady
// afterwards.
func (m *Machine) decideRaces(s slot, r *record) {
	j := m.journalOf(r)
	races, field := j.contests(m.now)
	if len(races) == 0 {
		return
	}
	type decision struct {
		state EntryState
		value []byte
	}
	decisions := map[uint32]decision{}
	for i := range races {
		if state, value := races[i].decide(); state != EntryPending {
			decisions[races[i].number()] = decision{state, value}
		}
	}
	m.touch(s, r)
	returns := m.newReturns(r)
	for offset := journalHeader; offset < len(j); offset += len(j.at(offset)) {
		e := j.at(offset)
		d, isRace := decisions[e.number()]
		switch k := field[e.number()]; {
		case isRace:
			j = m.finishEntry(s, r, j, offset, d.state, d.value)
		case k == nil:
		case k.won:
			if e.state() == EntryPending {
				state, text := e.atDeadline()
				j = m.finishEntry(s, r, j, offset, state, []byte(text))
			}
			j.at(offset).setMark(markConfirmed) // the race's value depends on it
		case k.cancel && e.state() == EntryPending:
			m.abandon(r, e)
			j = m.finishEntry(s, r, j, offset, EntryCancelled, nil)
		case k.cancel:
			j = returns.take(j, offset, false)
		}
	}
	returns.deliver(s)
}

// raceResult copies the candidates of a decided race. Only the winner has its value.
func (m *Machine) raceResult(r *record, race entry) (candidates []JournalEntry) {
	if race.kind() != EntryRace || race.state() == EntryPending {
		return nil
	}
	j := m.journalOf(r)
	numbers := slices.Sorted(slices.Values(race.candidates()))
	for _, e := range j.all() {
		if !containsSorted(numbers, e.number()) {
			continue
		}
		out := j.view(e)
		if e.state() == EntryFailed || e.won(race) {
			m.copyValue(&out, r.id, e)
		} else if out.ValueLen > 0 {
			out.Omitted = true
		}
		candidates = append(candidates, out)
	}
	return candidates
}

// won reports whether e is the winner of a decided race.
func (e entry) won(race entry) bool {
	return e.mark() == markConfirmed && e.kind().canRace() && race.hasValue(winnerValue(e))
}
