package main

import (
	"math/rand/v2"
)

// step is one action against the cluster. It takes all its random choices from its argument, so that a seed determines the run.
type step struct {
	name   string
	weight int // the relative probability of the step
	do     func(*run, *rand.Rand) error
	needs  requirement
}

func allSteps() []step {
	return []step{
		{"kill", 6, (*run).killOne, needsNothing},
		{"kill-all", 2, (*run).killAll, needsNothing},
		{"stop", 4, (*run).freezeOne, needsNothing},
		{"wipe", 2, (*run).wipe, needsNothing},
		{"wipe-away", 2, (*run).wipeWithPeerDown, needsNothing},
		{"cut", 3, (*run).cutOneWay, needsIsolation},
		{"cut-off", 2, (*run).cutOff, needsIsolation},
		{"full-disk", 3, (*run).fillDisk, needsIsolation},
		{"full-memory", 2, (*run).shrinkAndFillMemory, needsNothing},
		{"clock-ahead", 2, (*run).clockAhead, needsTestClock},
		{"clock-behind", 1, (*run).clockBehind, needsTestClock},
		{"slow-link", 2, (*run).slowLink, needsThrottle},
		{"slow-catch-up", 1, (*run).catchUpSlowly, needsThrottle},
		{"jitter", 2, (*run).jitter, needsDelay},
		{"delay-rise", 1, (*run).raiseDelay, needsDelay},
		{"slow-disk", 2, (*run).slowDisk, needsSlowDisks},
		{"slow-election", 1, (*run).electSlowly, needsSlowDisks},
		{"snapshot-leader", 1, (*run).freezeSender, needsNothing},
		{"snapshot-follower", 1, (*run).freezeReceiver, needsNothing},
		{"largest", 1, (*run).shrinkAndCancelLargest, needsNothing},
		{"rebuild", 2, (*run).rebuild, needsNothing},
		{"transfer", 3, (*run).transfer, needsNothing},
		{"vacuum", 2, (*run).vacuum, needsNothing},
		{"check", 2, (*run).checkMembers, needsNothing},
		{"save", 2, (*run).save, needsNothing},
		{"log", 2, (*run).archiveLog, needsNothing},
		{"verify", 2, (*run).verifyBackup, needsNothing},
		{"prune", 2, (*run).prune, needsNothing},
		{"drill", 2, (*run).drill, needsNothing},
		{"beside", 3, (*run).restoreSecondCluster, needsNothing},
		{"restore", 4, (*run).restoreCluster, needsNothing},
		{"dead-letters", 2, (*run).retryDeadLetters, needsNothing},
		{"purge", 2, (*run).purge, needsNothing},
		{"evict", 2, (*run).evictWorker, needsNothing},
		{"limit", 1, (*run).changeLimit, needsNothing},
		{"pause", 1, (*run).pauseQueue, needsNothing},
		{"stuck", 1, (*run).resetStuck, needsNothing},
		{"audit", 4, (*run).auditNow, needsNothing},
	}
}

// pick returns a weighted random choice among the steps.
func pick(random *rand.Rand) *step {
	all := allSteps()
	total := 0
	for _, s := range all {
		total += s.weight
	}
	at := random.IntN(total)
	for i := range all {
		if at -= all[i].weight; at < 0 {
			return &all[i]
		}
	}
	panic("unreachable: the weights are the total")
}

// stepNamed returns the step with the given name, or nil.
func stepNamed(name string) *step {
	all := allSteps()
	for i := range all {
		if all[i].name == name {
			return &all[i]
		}
	}
	return nil
}

func stepNames() (list []string) {
	for _, s := range allSteps() {
		list = append(list, s.name)
	}
	return list
}
