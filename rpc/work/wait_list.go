package work

import (
	"slices"
	"sort"

	"github.com/rowlock/rowlock/task"
)

// waitList holds the requesters of one queue or queue pattern, which take turns. It is guarded by
// dispatcher.mu.
//
// The requesters are sorted by session, so a worker that polls keeps its place from one request to
// the next.
type waitList struct {
	name       string // the queue name or pattern
	requesters []*leaseRequester
	wakeups    uint64 // number of times that tasks have become pending; see leaseRequester.starved
	requested  int    // leases requested by the commands from share that are in flight
	next       int    // index of the requester whose turn is next
	served     uint64 // the session that had the last turn
	queued     bool   // is in dispatcher.dirtyLists
}

// share deals the pending tasks to the next requesters with free capacity, and appends their
// commands to asks. It also returns how many requesters it has examined, at most maxCandidates. The
// replicas of a worker that no task suits are passed over without counting.
//
// It stops at the first worker whose pending tasks have all been requested by other commands, so
// one task costs one command however many workers wait. Those commands may lease other tasks
// instead, so their results mark the list as dirty again, and that worker has the next turn.
func (l *waitList) share(asks []leaseProposal, m *task.Machine) (_ []leaseProposal, examined int) {
	candidates := make([]candidate, 0, usualCandidates)
	turns := 1
	var idle idleReplicas
	for place, t := range l.inTurn {
		room := t.available()
		if room <= 0 || t.starved() || isSurplus(t, candidates) {
			continue
		}
		if idle.includes(t, m) {
			t.starve()
			continue
		}
		if pending := t.look(m, false); pending > 0 {
			tasks := pending - l.requested
			candidates = append(candidates, candidate{requester: t, place: place, tasks: tasks, room: room})
			if tasks < len(candidates) {
				turns = len(candidates) - 1
				break
			}
		} else {
			idle.add(t)
		}
		examined++
		if examined == maxCandidates {
			l.advancePast(place) // if there is no candidate, the next search continues here
			turns = len(candidates)
			break
		}
	}
	if len(candidates) == 0 || turns == 0 {
		return asks, examined
	}
	l.advancePast(candidates[turns-1].place)
	for _, c := range deal(candidates) {
		asks = c.requester.ask(asks, c.dealt, l)
	}
	return asks, examined
}

// offer deals the tasks of an arrival to at most limit requesters. candidates is an empty buffer
// for the result.
func (l *waitList) offer(candidates []candidate, a *arrival, limit int) []candidate {
	turns := 1
	for place, t := range l.inTurn {
		room := t.available()
		if room <= 0 || !t.accepts(a) || isSurplus(t, candidates) {
			continue
		}
		candidates = append(candidates, candidate{requester: t, place: place, tasks: a.count, room: room, turnOnly: t.emptyCompanion.Load()})
		if a.count < len(candidates) {
			turns = a.count
			break
		}
	}
	if len(candidates) == 0 {
		return nil
	}
	if sharing := min(len(candidates), a.count); sharing > limit { // share serves the others later
		turns = limit
		candidates = candidates[:limit]
		for i := range candidates {
			candidates[i].tasks = a.count * limit / sharing
		}
	}
	l.advancePast(candidates[turns-1].place)
	return deal(candidates)
}

// isSurplus reports whether every task has a candidate and t belongs to the same worker as the
// last, which it therefore cannot relieve.
func isSurplus(t *leaseRequester, candidates []candidate) bool {
	if len(candidates) == 0 {
		return false
	}
	last := &candidates[len(candidates)-1]
	return last.tasks == len(candidates) && last.requester.session == t.session
}

// inTurn iterates over the requesters and their indexes, starting with the one whose turn is next.
func (l *waitList) inTurn(yield func(int, *leaseRequester) bool) {
	place := l.next
	for range l.requesters {
		if place == len(l.requesters) {
			place = 0
		}
		if !yield(place, l.requesters[place]) {
			return
		}
		place++
	}
}

// advancePast ends the turn of the requester at an index. After a deal in which every eligible
// requester had a turn, that is the first of them, so that they also take turns at being first.
func (l *waitList) advancePast(place int) {
	l.served = l.requesters[place].session
	l.next = place + 1
}

func (l *waitList) add(t *leaseRequester) {
	place := sort.Search(len(l.requesters), func(i int) bool { return l.requesters[i].session > t.session })
	if t.session <= l.served { // it waits for the next round
		place = min(place, l.next)
		l.next++
	}
	l.requesters = slices.Insert(l.requesters, place, t)
}

func (l *waitList) remove(t *leaseRequester) {
	for i, other := range l.requesters {
		if other == t {
			l.requesters = append(l.requesters[:i], l.requesters[i+1:]...)
			if l.next > i {
				l.next--
			}
			return
		}
	}
}
