package swarm

import (
	"maps"
	"slices"
	"strings"
)

// The rare events that clients and workers observe.
const (
	refusedEnqueue      = "an enqueue is refused"
	unknownOutcome      = "an enqueue has an unknown outcome"
	expiredSession      = "a worker finds its session expired"
	refusedOutcome      = "an outcome is refused"
	foreignOutcome      = "an outcome for a replaced cluster is refused"
	overlappingHandlers = "a task is leased while a handler with a lost lease runs it"
	reportedDeath       = "a death has its failure task"
	reportedSecondDeath = "a retried dead letter has a second failure task"
	expiredDeadLetter   = "a dead letter expires"
	keptStepValue       = "a finished task keeps a step's value"
	unstartedRelease    = "a lease is returned as unstarted"
	finishedContest     = "fair keys compete until the end of a contest"
	generatedBreaker    = "a breaker is open among generated settings"
	gaveUpAfterStart    = "a task gives up after it has started"
	guardedRetry        = "a retry is refused for an unmet dependency"
	needlessRefund      = "a refund is a dead letter after its shipment has completed"
	oneDeathStart       = "a task that allows one death starts"
	copiedInputs        = "a copy starts with its original's parents"
	heldKey             = "a retry is refused because another task holds the unique key"
)

// loggedBranches returns the beginnings of the messages that the members and the SDK log in their rare branches.
func loggedBranches() []string {
	return []string{
		"a member is not responding",
		"a quorum has lost the leader",
		"a write to the raft log stalled",
		"dropping the outcome of a task whose lease was lost",
		"expiring worker sessions",
		"heartbeats could not be received for a while",
		"installed the leader's state",
		"no heartbeat was acknowledged within the session TTL",
		"removing a member that restarted with a new identity",
		"self-repair: rebuilt the member",
		"self-repair: replaced the state file",
		"self-repair: restarting this member",
		"stepping down: a quorum acknowledges heartbeats",
		"the session expired, and its leases were lost",
		"this member was removed from the cluster",
	}
}

// Branches returns the faults, rare events and accepted fields that a long series of seeds must reach. A check proves nothing if its
// case never arises.
func Branches() []string {
	all := []string{
		refusedEnqueue, unknownOutcome, expiredSession, refusedOutcome, foreignOutcome, overlappingHandlers,
		reportedDeath, reportedSecondDeath, expiredDeadLetter, keptStepValue, unstartedRelease, finishedContest,
		generatedBreaker, gaveUpAfterStart, guardedRetry, needlessRefund, oneDeathStart, copiedInputs, heldKey,
	}
	for _, f := range allFaults() {
		all = append(all, f.name)
	}
	return slices.Concat(all, loggedBranches(), allFields())
}

func (l *ledger) branches(log string) map[string]int {
	defer l.lock()()
	counts := maps.Clone(l.counts)
	for _, message := range loggedBranches() {
		counts[message] = strings.Count(log, ` msg="`+message)
	}
	return counts
}
