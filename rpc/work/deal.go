package work

import (
	"cmp"
	"slices"
)

// A deal decides how many of a queue's pending tasks each waiting worker will request. The state
// machine still selects the tasks.
//
// The workers of a queue take turns in round-robin order (wait_list.go), one task per turn. Turns
// alone would ignore a worker's load, which is the number of leases that its session holds or has
// requested (session_load.go). On each turn, the deal therefore compares two workers: the one whose
// turn it is, and the next in line. If the second has the lower load, the second takes the task.
// The second worker is then said to relieve the first.

// usualCandidates is the number of candidates that a deal can have without allocating.
const usualCandidates = 8

// candidate is a requester (a stream or unary request that wants leases) that is eligible for the
// tasks of a deal.
type candidate struct {
	requester *leaseRequester
	place     int  // index in the wait list
	tasks     int  // how many of the tasks it could lease
	room      int  // its remaining capacity
	turnOnly  bool // it takes tasks on its own turns only, and relieves no other candidate

	dealt int // tasks that it has been dealt
	rank  int // number of tasks dealt to others before its first task; orders the result
}

// deal divides tasks among candidates, which are in round-robin order. Each task goes to the
// candidate whose turn it is, unless the next worker relieves it. Either way, the turn advances by
// one, so no worker gets more than two turns in a round.
//
// It returns the candidates that got tasks, ordered by their first task, because a rate limit may
// leave nothing for later commands.
func deal(candidates []candidate) []candidate {
	if len(candidates) == 1 {
		only := &candidates[0]
		only.dealt = min(only.tasks, only.room)
		return candidates
	}

	turn := -1
	for dealt := 0; ; dealt++ {
		turn = nextCandidate(candidates, turn, dealt, nil /* except */)
		if turn < 0 {
			break
		}

		taker := &candidates[turn]
		second := nextCandidate(candidates, turn, dealt, taker.requester.load)
		if second >= 0 && candidates[second].relieves(taker) {
			taker = &candidates[second]
		}

		if taker.dealt == 0 {
			taker.rank = dealt
		}
		taker.dealt++
		taker.room--
		taker.requester.load.requested++ // so that the rest of the deal sees this task
	}

	// Undo the provisional counts, because the Lease commands will count these tasks.
	for _, c := range candidates {
		c.requester.load.requested -= c.dealt
	}

	takers := slices.DeleteFunc(candidates, func(c candidate) bool { return c.dealt == 0 })
	slices.SortFunc(takers, func(a, b candidate) int { return cmp.Compare(a.rank, b.rank) })
	return takers
}

// nextCandidate returns the index of the first candidate after i that can take another task, or -1.
// The search wraps around. It skips the candidates of the session whose load is except, which may
// be nil. dealt is the number of tasks that all candidates have been dealt so far.
func nextCandidate(candidates []candidate, i, dealt int, except *sessionLoad) int {
	for range candidates {
		i++
		if i == len(candidates) {
			i = 0
		}
		c := &candidates[i]
		// Every task dealt so far, to any candidate, counts against the tasks that c could lease.
		canTake := c.room > 0 && c.tasks > dealt
		if canTake && c.requester.load != except {
			return i
		}
	}
	return -1
}

// relieves reports whether c takes a task on the turn of first.
func (c *candidate) relieves(first *candidate) bool {
	switch {
	case c.turnOnly:
		return false
	case c.requester.load.suspect(): // c's load may be low only because its tasks fail at once
		return false
	case c.tasks != first.tasks: // different counts mean that the two wait for different tasks
		return false
	}
	return c.leases() < first.leases()
}

// leases returns the number of leases that c's session will hold after the commands in flight have
// been applied: its current leases, plus those requested, minus those whose outcomes are in flight.
func (c *candidate) leases() int {
	load := c.requester.load
	return load.held + load.requested - c.requester.freeing
}
