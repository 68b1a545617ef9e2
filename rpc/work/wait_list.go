package work

import (
	"slices"
	"sort"

	"github.com/rowlock/rowlock/task"
)

// A wait list gives the workers of a queue their turns. Its members are requesters: streams or
// unary requests that want leases. When there are tasks, the list collects candidates, the
// requesters that can take them, in round-robin order. deal (deal.go) then divides the tasks among
// the candidates. There are two occasions:
//
//   - share is for tasks that are already pending in the state machine.
//   - offer is for an arrival: tasks in a log entry that has not been applied yet. Their Lease
//     commands are added to the same entry (dispatcher_companions.go).
//
// If there are enough requesters, both collect one more candidate than there are tasks. The extra
// candidate has no turn, but it can relieve the candidate before it: it takes that candidate's task
// if it holds fewer leases.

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
// commands to asks. It also returns how many requesters it has examined, at most maxCandidates.
//
// Two kinds of requester with free capacity are known to find no task, and are skipped without
// counting as examined. One is a starved requester: it last found no task, and none has become
// pending in its queues since. The other is a replica, a worker configured like one that no pending
// task suits.
//
// The search stops at the first worker whose pending tasks have all been requested by other
// commands, so one task costs one command however many workers wait. Those commands may lease other
// tasks instead, so their results mark the list as dirty again, and that worker has the next turn.
func (l *waitList) share(asks []leaseProposal, state task.View) (_ []leaseProposal, examined int) {
	candidates := make([]candidate, 0, usualCandidates)
	turns := 1 // how many candidates use up their turn; see advancePast
	var idle idleReplicas
	for place, requester := range l.inTurn {
		room := requester.available()
		if room <= 0 || requester.starved() || isSurplus(requester, candidates) {
			continue
		}
		if idle.includes(requester, state) {
			requester.starve()
			continue
		}

		pending := requester.look(state, false /* mayBeRecorded */)
		if pending > 0 {
			unrequested := pending - l.requested
			candidates = append(candidates, candidate{
				requester: requester,
				place:     place,
				tasks:     unrequested,
				room:      room,
			})
			if unrequested < len(candidates) { // no task is left for this candidate's own turn
				turns = len(candidates) - 1
				break
			}
		} else {
			idle.add(requester)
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
	turns := 1 // how many candidates use up their turn; see advancePast
	for place, requester := range l.inTurn {
		room := requester.available()
		if room <= 0 || !requester.accepts(a) || isSurplus(requester, candidates) {
			continue
		}
		candidates = append(candidates, candidate{
			requester: requester,
			place:     place,
			tasks:     a.count,
			room:      room,
			turnOnly:  requester.emptyCompanion.Load(),
		})
		if a.count < len(candidates) { // no task is left for this candidate's own turn
			turns = a.count
			break
		}
	}
	if len(candidates) == 0 {
		return nil
	}

	// If more than limit candidates would get tasks, only the first limit are kept, and they are
	// dealt their proportion of the tasks. share serves the others later.
	if sharing := min(len(candidates), a.count); sharing > limit {
		turns = limit
		candidates = candidates[:limit]
		for i := range candidates {
			candidates[i].tasks = a.count * limit / sharing
		}
	}

	l.advancePast(candidates[turns-1].place)
	return deal(candidates)
}

// isSurplus reports whether the requester would be useless as the extra candidate. That is the case
// if every task already has a candidate, and the requester has the same session as the last
// candidate: a worker cannot relieve itself.
func isSurplus(requester *leaseRequester, candidates []candidate) bool {
	if len(candidates) == 0 {
		return false
	}
	last := &candidates[len(candidates)-1]
	return last.tasks == len(candidates) && last.requester.session == requester.session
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

// advancePast ends the turn of the requester at an index. The next search starts after that index.
//
// After a deal in which every eligible requester had a turn, the callers pass the index of the
// first candidate. The next deal then starts with the second, so that the requesters also take
// turns at being first.
func (l *waitList) advancePast(place int) {
	l.served = l.requesters[place].session
	l.next = place + 1
}

// add inserts a requester in the order of sessions.
func (l *waitList) add(requester *leaseRequester) {
	place := sort.Search(len(l.requesters), func(i int) bool {
		return l.requesters[i].session > requester.session
	})
	if requester.session <= l.served { // its turn in this round has passed, so it waits for the next
		place = min(place, l.next)
		l.next++
	}
	l.requesters = slices.Insert(l.requesters, place, requester)
}

// remove deletes a requester without changing the order of the others' turns.
func (l *waitList) remove(requester *leaseRequester) {
	place := slices.Index(l.requesters, requester)
	if place < 0 {
		return
	}
	l.requesters = slices.Delete(l.requesters, place, place+1)
	if l.next > place {
		l.next--
	}
}
