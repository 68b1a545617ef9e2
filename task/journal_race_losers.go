package task

import "slices"

// A handler that takes its children as they finish races the remaining ones again and again, and
// keeps the losers (journal_race.go). If each of those races listed all its candidates, the journal
// would grow with the square of their number. So whenever a race is added, each decided race that
// keeps its losers stops listing the losers that a later race lists:
//
//	race    written with   lists after next/2 is added
//	next/0  a, b, c, d     a
//	next/1  b, c, d        b
//	next/2  c, d           c, d
//
// The list of a decided race only tells a rewind which cancelled candidates to start again; see
// journal.repeated. A rewind also removes the later races, so it finds them in their lists. A rewind
// of one race alone leaves them cancelled, and that race can still be won by its winner.
//
// Invariant: a race always lists its winner.

// shortLists has the new extensions of races, by entry number.
type shortLists map[uint32][]byte

// hasKeptLosers reports whether the entry is a race that was won and has cancelled no loser.
func (e entry) hasKeptLosers() bool { return e.keepsLosers() && e.state() == EntryDone }

// shortListsAfter returns the lists that become shorter when a write adds a race, and how many
// bytes that frees.
func (j journal) shortListsAfter(change *change) (lists shortLists, freed int) {
	entries := make([]entry, 0, j.get(journalCount))
	numbers := make([]uint32, 0, j.get(journalCount))
	for _, e := range j.all() {
		if !containsSorted(change.forget, e.number()) {
			entries = append(entries, e)
			numbers = append(numbers, e.number())
		}
	}

	listedLater := make([]bool, len(entries))
	noteListed := func(candidates []uint32) {
		for _, number := range candidates {
			if i, exists := slices.BinarySearch(numbers, number); exists {
				listedLater[i] = true
			}
		}
	}
	noteListed(change.Candidates)

	lists = shortLists{}
	for _, race := range slices.Backward(entries) {
		candidates := race.candidates()
		if race.hasKeptLosers() && len(candidates) > 1 {
			short := slices.DeleteFunc(slices.Clone(candidates), func(number uint32) bool {
				i, exists := slices.BinarySearch(numbers, number)
				return exists && listedLater[i] && !race.namesWinner(entries[i])
			})
			// An imported race may name none of its candidates, and a list cannot be empty.
			if len(short) > 0 && len(short) < len(candidates) {
				lists[race.number()] = encodeCandidates(short)
				freed += (len(candidates) - len(short)) * candidateSize
			}
		}
		noteListed(candidates)
	}
	return lists, freed
}

// shortenRaces gives races their new lists.
func (d durableTask) shortenRaces(m *Machine, lists shortLists) {
	journal := m.journalOf(d.rec)
	first := 0      // the offset of the first changed entry, or 0
	var rest []byte // the entries from that one on
	for offset, e := range journal.all() {
		if list, changes := lists[e.number()]; changes {
			e = append(e.withExtension(list), e.inlineValue()...)
			if first == 0 {
				first = offset
			}
		}
		if first != 0 {
			rest = append(rest, e...)
		}
	}

	if first != 0 {
		d.splice(m, journal, first, len(journal)-first, rest)
	}
}
