package swarm

import (
	"math/rand/v2"
	"time"

	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

// settings are the choices of a seed that hold for the whole run.
type settings struct {
	voters, standbys int
	profiles         []string      // each member's --raft-profile
	latency          time.Duration // between members, in one direction
	diskDelay        time.Duration // of each write of the log
	ttl              time.Duration // of sessions
	heldLevel        uint32        // n0 holds the feature level here until the last fault has ended; 0 is none
	trailingBytes    uint64        // with a short log, a member that was away needs a snapshot
	logKind          store.LogKind
	workers          int // of the SDK
	lanes            int // the number of faults that can overlap
	faults           []string
	extraLoad        string // besides the load of every seed
	selfRepair       bool   // the members scrub and repair themselves, and their disks get damaged
}

// The values of settings.extraLoad.
const orders, mixedTasks, contests = "orders", "mixed", "contests"

func oneOf[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

func settingsOf(seed uint64) settings {
	const ms = time.Millisecond
	random := rand.New(rand.NewPCG(seed, 0))
	s := settings{
		voters:        oneOf(random, 1, 3, 3, 3, 3, 5),
		latency:       oneOf(random, ms/5, 2*ms, 20*ms),
		diskDelay:     oneOf(random, 0, 0, 2*ms, 10*ms),
		ttl:           oneOf[time.Duration](random, 1, 1, 2, 2, 2, 3, 3, 10) * time.Second,
		trailingBytes: oneOf[uint64](random, 1, 256<<10),
		logKind:       oneOf(random, store.LogBolt, store.DefaultLogKind, store.DefaultLogKind, store.DefaultLogKind),
		workers:       1 + random.IntN(3),
		lanes:         oneOf(random, 1, 1, 2),
	}
	if s.voters == 3 {
		s.standbys = oneOf(random, 0, 0, 0, 2)
	}
	// One member is slower than most others. Fast and slow ones are not mixed, because a slow leader's heartbeats are too rare for them.
	usual, slower := "default", oneOf(random, "default", "slow")
	if random.IntN(3) == 0 {
		usual, slower = "fast", "default"
	}
	for range s.voters + s.standbys {
		s.profiles = append(s.profiles, oneOf(random, usual, usual, usual, usual, slower))
	}
	s.profiles[random.IntN(s.voters)] = slower
	if random.IntN(5) == 0 {
		s.heldLevel = task.MinLevel
	}
	all, wanted := commonFaults(), 2+random.IntN(3)
	for _, i := range random.Perm(len(all)) {
		if len(s.faults) == wanted || !all[i].possible(&s) {
			continue
		}
		s.faults = append(s.faults, all[i].name)
		if all[i].is(crowded) {
			s.workers = oneOf(random, 4, 12, 24, 24)
		}
	}
	s.extraLoad = oneOf(random, orders, contests, mixedTasks, mixedTasks, orders)
	s.selfRepair = s.voters > 1 && random.IntN(5) == 0
	if s.selfRepair {
		s.faults = append(s.faults, damageDisk)
	}
	return s
}
