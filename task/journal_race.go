package task

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"iter"
	"math"
	"slices"
)

// A race is a journal entry (journal.go) that waits for the first of several other entries, its
// candidates, which can be sleeps, signals and children. For example, a handler waits for an
// approval or for a day to pass. The race records its winner, so that every later run of the
// handler takes the same path. The losers are cancelled, unless the race keeps them.
//
// A race entry's extension, the data that only some kinds of entry have, lists the numbers of its
// candidates. Its ref, a field whose meaning depends on the kind, is 1 if the race keeps the
// losers. Once the race is decided, its value names the winner, and its list can become shorter
// (journal_race_losers.go).
//
// An entry can be a candidate of several races, so one decision can affect the next. decideRaces
// therefore first decides all races on a model, in which a race is a contest and a candidate is a
// contender. It then writes the results to the journal in one pass.
//
// Invariant: a race is decided before any later event changes one of its candidates. A deadline may
// be noticed late, so the decision compares the times at which the candidates ended, not the order
// in which that was applied.

const (
	// candidateSize is the size of a candidate's number in the extension of a race.
	candidateSize = 4
	// maxRaceBytes is the size of the largest extension of a race.
	maxRaceBytes = candidateSize * MaxJournalEntries
)

// encodeCandidates returns the extension of a race.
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
	for b := e.extension(); len(b) >= candidateSize; b = b[candidateSize:] {
		numbers = append(numbers, binary.LittleEndian.Uint32(b))
	}
	return numbers
}

// isOpenRace reports whether the entry is a race that has not been decided.
func (e entry) isOpenRace() bool { return e.kind() == EntryRace && e.state() == EntryPending }

// keepsLosers reports whether the entry is a race that does not cancel its losers.
func (e entry) keepsLosers() bool { return e.kind() == EntryRace && e.ref() != 0 }

// canRace reports whether an entry of this kind can be a candidate.
func (k EntryKind) canRace() bool { return k == EntrySleep || k == EntrySignal || k == EntryChild }

// won reports whether e is the winner of a decided race.
func (e entry) won(race entry) bool {
	return e.mark() == markConfirmed && race.namesWinner(e)
}

// namesWinner reports whether the value of the race e names the candidate.
func (e entry) namesWinner(candidate entry) bool {
	return candidate.kind().canRace() && e.hasValue(winnerValue(candidate))
}

// endBy returns when an entry ended or reached its deadline, or 0 if it has done neither by now.
func (e entry) endBy(now Time) Time {
	if e.state() != EntryPending {
		return max(e.ended(), 1) // 0 would mean that it has not ended
	}
	if deadline := e.deadline(); deadline <= now {
		return deadline // 0 if it has none
	}
	return 0
}

// admitsRace reports whether all candidates exist and can race, and at least one can win.
func (j journal) admitsRace(candidates []uint32) bool {
	distinct := slices.Sorted(slices.Values(candidates))
	distinct = slices.Compact(distinct)

	found := 0
	hasPossibleWinner := false
	for _, e := range j.all() {
		if !e.kind().canRace() || !containsSorted(distinct, e.number()) {
			continue
		}
		found++
		if e.state() != EntryCancelled {
			hasPossibleWinner = true
		}
	}
	return hasPossibleWinner && found == len(distinct)
}

// openRacesOf returns the sorted numbers of the pending races that have a candidate among the
// entries with the sorted numbers.
func (j journal) openRacesOf(sorted []uint32) []uint32 {
	isListed := func(number uint32) bool { return containsSorted(sorted, number) }
	return j.numbers(func(e entry) bool {
		return e.isOpenRace() && slices.ContainsFunc(e.candidates(), isListed)
	})
}

// withCandidates yields the pending entries that selects accepts, and then the other pending
// candidates of the races among them.
func (j journal) withCandidates(selects func(entry) bool) iter.Seq[entry] {
	return func(yield func(entry) bool) {
		var candidates []uint32
		for _, e := range j.all() {
			if e.state() != EntryPending || !selects(e) {
				continue
			}
			candidates = append(candidates, e.candidates()...)
			if !yield(e) {
				return
			}
		}
		if len(candidates) == 0 {
			return
		}

		slices.Sort(candidates)
		for _, e := range j.all() {
			if e.state() != EntryPending || selects(e) || !containsSorted(candidates, e.number()) {
				continue
			}
			if !yield(e) {
				return
			}
		}
	}
}

// watched yields the entries whose ends can resume a suspended task.
func (j journal) watched() iter.Seq[entry] {
	return j.withCandidates(func(e entry) bool { return e.has(entryAwaited) })
}

// contender is a candidate while races are being decided. The races that have the candidate share
// one contender, so each sees what the earlier decisions have done to it.
type contender struct {
	entry       // aliases the journal
	end    Time // when it ended or reached its deadline, or 0
	won    bool // it has won a race
	cancel bool // it has lost a race, and is to be cancelled
}

// contest is a pending race while races are being decided.
type contest struct {
	entry                   // aliases the journal
	contenders []*contender // its candidates, except those that were already cancelled

	// at is when its first candidate ended. It is undecided if none has, and 0 if the race has no
	// contender.
	at Time
}

// undecided is the time of a contest whose contenders are all still pending.
const undecided = math.MaxInt64

// contests returns the pending races in the order in which they can be decided, and their
// contenders by entry number. It returns nil if no race can be decided.
func (j journal) contests(now Time) (races []contest, contenders map[uint32]*contender) {
	for _, e := range j.all() {
		if e.isOpenRace() {
			races = append(races, contest{entry: e})
		}
	}
	if len(races) == 0 {
		return nil, nil
	}

	contenders = j.contendersOf(races, now)
	anyDecidable := false
	for i := range races {
		races[i].enter(contenders)
		if races[i].at != undecided {
			anyDecidable = true
		}
	}
	if !anyDecidable {
		return nil, nil
	}

	slices.SortStableFunc(races, func(a, b contest) int { return cmp.Compare(a.at, b.at) })
	return races, contenders
}

// contendersOf returns the candidates of the races by entry number. One that is missing, cancelled
// or cannot race is nil.
func (j journal) contendersOf(races []contest, now Time) map[uint32]*contender {
	contenders := map[uint32]*contender{}
	for i := range races {
		for _, number := range races[i].candidates() {
			contenders[number] = nil
		}
	}

	for _, e := range j.all() {
		_, isCandidate := contenders[e.number()]
		if isCandidate && e.kind().canRace() && e.state() != EntryCancelled {
			contenders[e.number()] = &contender{entry: e, end: e.endBy(now)}
		}
	}
	return contenders
}

// enter gives the race its own contenders from those of all races, and sets its time.
func (c *contest) enter(all map[uint32]*contender) {
	for _, number := range c.candidates() {
		if candidate := all[number]; candidate != nil {
			c.contenders = append(c.contenders, candidate)
		}
	}

	if winner := c.winner(); winner != nil {
		c.at = winner.end
	} else if len(c.contenders) > 0 {
		c.at = undecided
	}
}

// winner returns the candidate that ended first, or nil. Unless the losers are kept, a signal that
// was accepted before the race began beats a timer, because nothing would read the signal
// afterwards.
func (c *contest) winner() (winner *contender) {
	var earlySignal *contender
	for _, candidate := range c.contenders {
		if candidate.cancel || candidate.end == 0 {
			continue
		}
		if winner == nil || candidate.end < winner.end {
			winner = candidate
		}
		arrivedEarly := candidate.isReceived() && candidate.end <= c.started()
		if arrivedEarly && (earlySignal == nil || candidate.end < earlySignal.end) {
			earlySignal = candidate
		}
	}

	if earlySignal != nil && winner.kind() == EntrySleep && !c.keepsLosers() {
		return earlySignal
	}
	return winner
}

// decide returns the race's new state and value, and updates its contenders.
func (c *contest) decide() (EntryState, []byte) {
	winner := c.winner()
	if winner == nil {
		canStillWin := func(candidate *contender) bool { return !candidate.cancel }
		if slices.ContainsFunc(c.contenders, canStillWin) {
			return EntryPending, nil
		}
		return EntryCancelled, nil
	}

	winner.won = true
	if !c.keepsLosers() {
		decidedAt := max(winner.end, c.started())
		for _, candidate := range c.contenders {
			if !candidate.won && candidate.isCancelledByLoss(decidedAt) {
				candidate.cancel = true
			}
		}
	}
	return EntryDone, winnerValue(winner.entry)
}

// isCancelledByLoss reports whether a race that was decided at the given time cancels this loser.
func (c *contender) isCancelledByLoss(decidedAt Time) bool {
	if c.state() == EntryPending {
		return c.end == 0 || c.end > decidedAt
	}

	// A loser that has received a message returns it to its mailbox. The exception is the winner
	// of an earlier race, which is confirmed: its message has reached the handler.
	return c.isReceived() && c.hasMailbox() && c.mark() != markConfirmed
}

// winnerValue returns the JSON value of a decided race, such as {"kind":"signal","name":"paid"}.
func winnerValue(winner entry) []byte {
	kinds := [entryKindCount]string{EntrySleep: "sleep", EntrySignal: "signal", EntryChild: "child"}

	b := []byte(`{"kind":"`)
	b = append(b, kinds[winner.kind()]...)
	b = append(b, `","name":"`...)
	for _, char := range winner.name() {
		switch {
		case char == '"' || char == '\\':
			b = append(b, '\\', char)
		case char < ' ':
			b = fmt.Appendf(b, `\u%04x`, char)
		default:
			b = append(b, char)
		}
	}
	return append(b, `"}`...)
}

// decideRaces ends the races that have a winner or can have none. The caller calls resumeIfReady
// afterwards.
func (d durableTask) decideRaces(m *Machine) {
	journal := m.journalOf(d.rec)
	races, contenders := journal.contests(m.now)
	if len(races) == 0 {
		return
	}

	// The contests alias the journal, so all are decided before it changes.
	type decision struct {
		state EntryState
		value []byte
	}
	decisions := map[uint32]decision{}
	for i := range races {
		state, value := races[i].decide()
		if state != EntryPending {
			decisions[races[i].number()] = decision{state: state, value: value}
		}
	}

	m.touch(d.slot, d.rec)
	returns := d.newReturns(m)
	for offset := journalHeader; offset < len(journal); offset += len(journal.at(offset)) {
		e := journal.at(offset)
		decided, isDecidedRace := decisions[e.number()]
		candidate := contenders[e.number()]
		switch {
		case isDecidedRace:
			journal = d.finishEntry(m, journal, offset, decided.state, decided.value)
		case candidate == nil:
			// The entry takes no part.
		case candidate.won:
			journal = d.finishWinner(m, journal, offset)
		case candidate.cancel && e.state() == EntryPending:
			m.journals.abandon(m, d.rec, e)
			journal = d.finishEntry(m, journal, offset, EntryCancelled, nil)
		case candidate.cancel: // it has received a message
			journal = returns.take(journal, offset, false /* removed */)
		}
	}
	returns.deliver()
}

// finishWinner ends the winner at an offset if it has won by reaching its deadline. It then
// confirms the winner, because the race's value depends on it, and returns the new journal.
func (d durableTask) finishWinner(m *Machine, j journal, offset int) journal {
	if winner := j.at(offset); winner.state() == EntryPending {
		state, text := winner.atDeadline()
		j = d.finishEntry(m, j, offset, state, []byte(text))
	}
	j.at(offset).setMark(markConfirmed)
	return j
}

// raceResult copies the candidates of a decided race. Only the winner and the failed candidates
// have their values. Losers that the race has kept are omitted, because it has not changed them.
func (d durableTask) raceResult(m *Machine, race entry) (candidates []JournalEntry) {
	if race.kind() != EntryRace || race.state() == EntryPending {
		return nil
	}

	journal := m.journalOf(d.rec)
	numbers := slices.Sorted(slices.Values(race.candidates()))
	onlyWinner := race.hasKeptLosers() && m.level >= levelShortRaces
	for _, e := range journal.all() {
		if !containsSorted(numbers, e.number()) || (onlyWinner && !race.namesWinner(e)) {
			continue
		}
		candidate := journal.view(e)
		if e.state() == EntryFailed || e.won(race) {
			m.journals.copyValue(m, &candidate, d.rec.id, e)
		} else if candidate.ValueLen > 0 {
			candidate.Omitted = true
		}
		candidates = append(candidates, candidate)
	}
	return candidates
}
