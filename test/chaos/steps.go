package main

import (
	"math/rand/v2"
)

// step is one action against the cluster. It takes all its random choices from its argument, so that a seed determines the run.
type step struct {
	name           string
	weight         int // the relative probability of the step
	do             func(*run, *rand.Rand) error
	needsIsolation bool // needs an isolatedNetwork
}

func allSteps() []step {
	return []step{
		{"kill", 6, (*run).killOne, false},
		{"kill-all", 2, (*run).killAll, false},
		{"stop", 4, (*run).freezeOne, false},
		{"wipe", 2, (*run).wipe, false},
		{"wipe-away", 2, (*run).wipeWithPeerDown, false},
		{"cut", 3, (*run).cutOneWay, true},
		{"cut-off", 2, (*run).cutOff, true},
		{"full-disk", 3, (*run).fillDisk, true},
		{"full-memory", 2, (*run).shrinkAndFillMemory, false},
		{"rebuild", 2, (*run).rebuild, false},
		{"transfer", 3, (*run).transfer, false},
		{"vacuum", 2, (*run).vacuum, false},
		{"check", 2, (*run).checkMembers, false},
		{"save", 2, (*run).save, false},
		{"log", 2, (*run).archiveLog, false},
		{"verify", 2, (*run).verifyBackup, false},
		{"prune", 2, (*run).prune, false},
		{"drill", 2, (*run).drill, false},
		{"beside", 3, (*run).restoreSecondCluster, false},
		{"restore", 4, (*run).restoreCluster, false},
		{"dead-letters", 2, (*run).retryDeadLetters, false},
		{"purge", 2, (*run).purge, false},
		{"evict", 2, (*run).evictWorker, false},
		{"limit", 1, (*run).changeLimit, false},
		{"pause", 1, (*run).pauseQueue, false},
		{"stuck", 1, (*run).resetStuck, false},
		{"audit", 4, (*run).auditNow, false},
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
