package work

import (
	"cmp"
	"slices"
)

// A deal decides how many of a queue's pending tasks each waiting worker will request. The state
// machine still selects the tasks.
//
// Workers take turns (wait_list.go), but turns alone would ignore how busy each worker is. If the
// next worker in line holds fewer leases (session_load.go) than the one whose turn it is, it
// therefore takes the task instead. This is called relieving that worker.

// usualCandidates is the number of candidates that a deal can have without allocating.
const usualCandidates = 8

// candidate is a requester that is eligible for the tasks of a deal.
type candidate struct {
	requester *leaseRequester
	place     int  // index in the wait list
	tasks     int  // how many of the tasks it could lease
	room      int  // its remaining capacity
	turnOnly  bool // it takes no other candidate's turn

	dealt int // tasks that it has been dealt
	rank  int // tasks that were dealt before its first task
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
// The search wraps around, and skips the session of except. dealt is the number of tasks that all
// candidates have been dealt so far.
func nextCandidate(candidates []candidate, i, dealt int, except *sessionLoad) int {
	for range candidates {
		i++
		if i == len(candidates) {
			i = 0
		}
		c := &candidates[i]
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
	case c.requester.load.suspect():
		return false
	case c.tasks != first.tasks: // they wait for different tasks
		return false
	}
	return c.leases() < first.leases()
}

// leases returns the number of leases that c's session will hold after the commands in flight.
func (c *candidate) leases() int {
	load := c.requester.load
	return load.held + load.requested - c.requester.freeing
}
