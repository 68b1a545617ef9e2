package swarm

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rowlock/rowlock/test/sim"
)

// faultsPerLane is the number of faults that each lane injects, one after another.
const faultsPerLane = 6

// fault disrupts the cluster for a while, and then repairs what it has broken. It takes all its choices from its argument.
type fault struct {
	name   string
	inject func(*run, *rand.Rand)
	traits trait
}

type trait int

const (
	replicated trait = 1 << iota // it needs several members
	alone                        // it needs a healthy cluster, and no other fault may overlap with it
	partition                    // it only keeps hosts from reaching each other
	crowded                      // it affects many workers at once; other seeds save their cost
	upgraded                     // its checks need the highest feature level
)

func allFaults() []fault {
	return append(commonFaults(), fault{damageDisk, (*run).damageDisk, replicated | alone})
}

// commonFaults returns the faults that need no setting of the members.
func commonFaults() []fault {
	return []fault{
		{"kill a member", (*run).killMember, 0},
		{"kill all members", (*run).killAll, alone},
		{"stop a member", (*run).stopMember, 0},
		{"freeze a member", (*run).freezeMember, 0},
		{"slow down disks", (*run).slowDisks, 0},
		{"wipe a member", (*run).wipeMember, replicated | alone},
		{"remove a member", (*run).removeMember, replicated | alone},
		{"replace the cluster with an empty one", (*run).replaceWithEmpty, alone | upgraded},
		{"replace the cluster with a copy", (*run).replaceWithCopy, alone | upgraded},

		{"split the members", (*run).split, replicated | partition},
		{"split the members in one direction", (*run).splitOneWay, replicated | partition},
		{"cut and heal links in quick succession", (*run).flap, replicated},
		{"delay links between members", (*run).delayMembers, replicated},
		{"refuse connections to a member", (*run).firewall, 0},

		{"transfer the leadership", (*run).transfer, replicated},
		{"cut off the leader", (*run).cutOffLeader, replicated | alone | partition},
		{"cut off a follower", (*run).cutOffFollower, replicated | alone | partition},
		{"stall the followers' disks", (*run).stallFollowers, replicated | alone},

		{"cut off all workers", (*run).cutOffWorkers, partition | crowded},
		{"cut off some clients", (*run).cutOffClients, partition | crowded},
		{"delay links of clients", (*run).delayClients, 0},
		{"freeze a worker", (*run).freezeWorker, 0},
		{"kill or stop a worker", (*run).restartWorker, 0},
	}
}

func (f fault) is(t trait) bool { return f.traits&t != 0 }

func (f fault) possible(s *settings) bool {
	return (s.voters > 1 || !f.is(replicated)) && (s.heldLevel == 0 || !f.is(upgraded))
}

func (r *run) injectFaults(lane int) {
	all := allFaults()
	for n := 0; n < faultsPerLane && r.ctx.Err() == nil; n++ {
		random := rand.New(rand.NewPCG(r.seed, uint64(1+lane*faultsPerLane+n)))
		name := oneOf(random, r.faults...)
		r.inject(all[slices.IndexFunc(all, func(f fault) bool { return f.name == name })], random)
		r.sleep(upTo(random, oneOf(random, 200*time.Millisecond, 2*time.Second, 3*r.ttl)))
	}
}

func (r *run) inject(f fault, random *rand.Rand) {
	if f.is(alone) {
		r.overlap.Lock()
		defer r.overlap.Unlock()
		r.awaitHealthy()
	} else {
		r.overlap.RLock()
		defer r.overlap.RUnlock()
	}
	if r.ctx.Err() != nil {
		return
	}
	defer r.disruption(f.is(partition))()
	if random.IntN(3) > 0 {
		r.favorSlowMember()
	}
	r.pace.hurry()
	r.sleep(upTo(random, 300*time.Millisecond))
	r.Logf("fault: %s", f.name)
	r.count(f.name)
	f.inject(r, random)
	r.pace.hurry()
}

func upTo(random *rand.Rand, most time.Duration) time.Duration {
	return time.Duration(random.Int64N(int64(most)))
}

// lasting returns the duration of a fault: about that of an election, of several, or longer than a session.
func (r *run) lasting(random *rand.Rand) time.Duration {
	return oneOf(random, upTo(random, time.Second), upTo(random, 4*time.Second), r.ttl+upTo(random, 2*r.ttl))
}

// victim returns a member, which is more often than not the leader.
func (r *run) victim(random *rand.Rand) *sim.Member {
	m, wantsLeader := oneOf(random, r.Members...), random.IntN(2) == 0
	if leader := r.leader(); wantsLeader && leader != nil {
		return leader
	}
	return m
}

// exclusively calls do, unless another fault is affecting the same process.
func (r *run) exclusively(process any, do func()) {
	_, taken := r.busy.LoadOrStore(process, nil)
	if !taken {
		defer r.busy.Delete(process)
		do()
	}
}

// some returns a random subset that is not empty.
func some[T any](random *rand.Rand, all []T) (chosen []T) {
	for _, i := range random.Perm(len(all))[:1+random.IntN(len(all))] {
		chosen = append(chosen, all[i])
	}
	return chosen
}
