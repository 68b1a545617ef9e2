package chaos

import (
	"math/rand/v2"
	"slices"
)

// step is a fault or an operator's action. It takes all its random choices from its argument, so that a seed determines the run.
type step struct {
	name string // for -plan
	// long is the step's weight in a long run, and single is its weight with -single or in a simulation.
	long, single int
	do           func(*run, *rand.Rand) error
	needs        requirement
	title        string // the name in the reports of -single, and for -without
	alone        bool   // no other fault may overlap with it, because it checks that the cluster makes progress
}

func allSteps() []step {
	const alone, overlaps = true, false
	long := func(name string, weight int, do func(*run, *rand.Rand) error) step {
		return step{name: name, long: weight, do: do}
	}
	return []step{
		{"kill", 6, 10, (*run).killOne, needsNothing, "killed members", overlaps},
		{"kill-all", 2, 2, (*run).killAll, needsNothing, "all members killed", overlaps},
		{"restart", 2, 4, (*run).restart, needsNothing, "members stopped gracefully", overlaps},
		{"stop", 4, 8, (*run).freezeOne, needsProcesses, "frozen members", overlaps},
		{"transfer", 3, 6, (*run).transfer, needsNothing, "leaders deposed", overlaps},
		{"replace", 1, 2, (*run).replace, needsNothing, "members removed and replaced", overlaps},
		{"wipe-away", 2, 4, (*run).wipeWithPeerDown, needsNothing, "wiped disks with another member away", overlaps},
		{"cut", 3, 10, (*run).cutOneWay, needsCuts, "members cut off in one direction", overlaps},
		{"cut-off", 2, 6, (*run).cutOff, needsCuts, "members cut off", overlaps},
		{"full-disk", 3, 6, (*run).fillDisk, needsCuts | needsProcesses, "full disks", overlaps},
		{"full-memory", 2, 6, (*run).fillMemory, needsProcesses, "full memory", overlaps},
		{"clock-ahead", 2, 4, (*run).clockAhead, needsTestClock, "wrong clocks, ahead", overlaps},
		{"clock-behind", 1, 3, (*run).clockBehind, needsTestClock, "wrong clocks, behind", overlaps},
		{"slow-link", 2, 4, (*run).slowLink, needsThrottle, "slow links", overlaps},
		{"slow-catch-up", 1, 1, (*run).catchUpSlowly, needsThrottle | needsFullLevel, "followers catching up over slow links", alone},
		{"jitter", 2, 6, (*run).jitter, needsDelay, "links with changing delay and jitter", overlaps},
		{"delay-rise", 1, 1, (*run).raiseDelay, needsDelay | needsProcesses, "bulk writes after a rise in delay", alone},
		{"slow-disk", 2, 6, (*run).slowDisk, needsSlowDisks, "slow fsyncs", overlaps},
		{"slow-election", 1, 3, (*run).electSlowly, needsSlowDisks, "elections with slow fsyncs", alone},
		{"snapshot-leader", 1, 1, (*run).freezeSender, needsProcesses, "leaders frozen while sending a snapshot", alone},
		{"snapshot-follower", 1, 1, (*run).freezeReceiver, needsProcesses, "followers frozen while receiving a snapshot", alone},
		{"largest", 1, 1, (*run).cancelLargest, needsProcesses, "bulk cancellations of the largest values", alone},
		{"beside", 3, 2, (*run).restoreSecondCluster, needsArchive, "restores into a second cluster", alone},
		long("wipe", 2, (*run).wipe),
		long("rebuild", 2, (*run).rebuild),
		long("vacuum", 2, (*run).vacuum),
		long("check", 2, (*run).checkMembers),
		long("save", 2, (*run).save),
		long("log", 2, (*run).archiveLog),
		long("verify", 2, (*run).verifyBackup),
		long("prune", 2, (*run).prune),
		long("drill", 2, (*run).drill),
		long("restore", 4, (*run).restoreCluster),
		long("dead-letters", 2, (*run).retryDeadLetters),
		long("purge", 2, (*run).purge),
		long("evict", 2, (*run).evictWorker),
		long("limit", 1, (*run).changeLimit),
		long("pause", 1, (*run).pauseQueue),
		long("stuck", 1, (*run).resetStuck),
		long("audit", 4, (*run).auditNow),
	}
}

// pick returns a weighted random choice among the steps.
func pick(random *rand.Rand, weight func(*step) int) *step {
	var tickets []*step
	for _, s := range allSteps() {
		tickets = append(tickets, slices.Repeat([]*step{&s}, weight(&s))...)
	}
	return tickets[random.IntN(len(tickets))]
}

// stepNamed returns the step with the given name, which must exist.
func stepNamed(name string) *step {
	all := allSteps()
	return &all[slices.IndexFunc(all, func(s step) bool { return s.name == name })]
}

// stepNames returns the names that -plan accepts, with or without -single.
func stepNames(single bool) (list []string) {
	for _, s := range allSteps() {
		if !single || s.single > 0 {
			list = append(list, s.name)
		}
	}
	return list
}
