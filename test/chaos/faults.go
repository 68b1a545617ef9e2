package main

import (
	"cmp"
	"errors"
	"math/rand/v2"
	"os"
	"syscall"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// fault is a disruption that may overlap with others. A run with -single injects faults instead of steps.
type fault struct {
	step   string // the name for -plan, which is that of the corresponding step
	name   string // the name in reports, and for -without
	weight int
	needs  requirement
	alone  bool // no other fault may overlap with it, because it checks that the cluster makes progress
	do     func(*run, *rand.Rand) error
}

func allFaults() []fault {
	return []fault{
		{"kill", "killed members", 10, needsNothing, false, (*run).killOne},
		{"kill-all", "all members killed", 2, needsNothing, false, (*run).killAll},
		{"stop", "frozen members", 8, needsNothing, false, (*run).freezeOne},
		{"transfer", "leaders deposed", 6, needsNothing, false, (*run).transfer},
		{"cut", "members cut off in one direction", 10, needsIsolation, false, (*run).cutOneWay},
		{"cut-off", "members cut off", 6, needsIsolation, false, (*run).cutOff},
		{"full-disk", "full disks", 6, needsIsolation, false, (*run).fillDisk},
		{"full-memory", "full memory", 6, needsNothing, false, (*run).fillMemory},
		{"wipe-away", "wiped disks with another member away", 4, needsNothing, false, (*run).wipeWithPeerDown},
		{"clock-ahead", "wrong clocks, ahead", 4, needsTestClock, false, (*run).clockAhead},
		{"clock-behind", "wrong clocks, behind", 3, needsTestClock, false, (*run).clockBehind},
		{"slow-link", "slow links", 4, needsThrottle, false, (*run).slowLink},
		{"slow-catch-up", "followers catching up over slow links", 1, needsThrottle, true, (*run).catchUpSlowly},
		{"jitter", "links with changing delay and jitter", 6, needsDelay, false, (*run).jitter},
		{"delay-rise", "bulk writes after a rise in delay", 1, needsDelay, true, (*run).raiseDelay},
		{"slow-disk", "slow fsyncs", 6, needsSlowDisks, false, (*run).slowDisk},
		{"slow-election", "elections with slow fsyncs", 3, needsSlowDisks, true, (*run).electSlowly},
		{"snapshot-leader", "leaders frozen while sending a snapshot", 1, needsNothing, true, (*run).freezeSender},
		{"snapshot-follower", "followers frozen while receiving a snapshot", 1, needsNothing, true, (*run).freezeReceiver},
		{"largest", "bulk cancellations of the largest values", 1, needsNothing, true, (*run).cancelLargest},
	}
}

// faultSteps returns the names that -plan accepts with -single.
func faultSteps() (list []string) {
	for _, f := range allFaults() {
		list = append(list, f.step)
	}
	return list
}

// pickFault returns a weighted random choice among the possible faults.
func pickFault(random *rand.Rand, possible func(*fault) bool) *fault {
	var list []fault
	total := 0
	for _, f := range allFaults() {
		if possible(&f) {
			list = append(list, f)
			total += f.weight
		}
	}
	at := random.IntN(total)
	for i := range list {
		if at -= list[i].weight; at < 0 {
			return &list[i]
		}
	}
	panic("unreachable: the weights are the total")
}

// lockMembers excludes other faults from the given members until release is called.
func (r *run) lockMembers(members ...int) (release func()) {
	for i := range size { // lock in a fixed order to avoid deadlock
		for _, m := range members {
			if m == i {
				r.memberLocks[i].Lock()
			}
		}
	}
	return func() {
		for _, m := range members {
			r.memberLocks[m].Unlock()
		}
	}
}

// freeze stops member i for the duration gap, and calls last just before the member continues.
func (r *run) freeze(i int, gap time.Duration, last func() error) error {
	n := r.cluster.Node(i)
	if err := n.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	pause(r.ctx, gap)
	return errors.Join(last(), n.Signal(syscall.SIGCONT))
}

// cutOneWay drops the packets from a member to both peers, from both peers to the member, or from the member to one peer. Clients can still
// reach it.
func (r *run) cutOneWay(random *rand.Rand) error {
	i, how, gap := random.IntN(size), random.IntN(3), 300*time.Millisecond+upTo(random, 2200*time.Millisecond)
	next, last := (i+1)%size, (i+2)%size
	r.say("what %s %s is lost for %s", name(i), []string{"sends", "is sent", "sends to " + name(next)}[how], gap.Round(time.Millisecond))
	switch how {
	case 0:
		return r.partition(gap, [2]int{i, next}, [2]int{i, last})
	case 1:
		return r.partition(gap, [2]int{next, i}, [2]int{last, i})
	}
	return r.partition(gap, [2]int{i, next})
}

func (r *run) cutOff(random *rand.Rand) error {
	i, gap := random.IntN(size), 300*time.Millisecond+upTo(random, 2200*time.Millisecond)
	next, last := (i+1)%size, (i+2)%size
	r.say("%s and the others don't reach each other for %s", name(i), gap.Round(time.Millisecond))
	return r.partition(gap, [2]int{i, next}, [2]int{i, last}, [2]int{next, i}, [2]int{last, i})
}

// partition drops the packets in each direction {from, to} for the duration gap.
func (r *run) partition(gap time.Duration, directions ...[2]int) error {
	r.partitionLock.Lock() // one partition at a time, because healing one would also end the other
	defer r.partitionLock.Unlock()
	var errs []error
	for _, d := range directions {
		errs = append(errs, r.cluster.network.cut(r.ctx, d[0], d[1]))
	}
	pause(r.ctx, gap)
	for _, d := range directions {
		errs = append(errs, r.cluster.network.heal(r.ctx, d[0], d[1]))
	}
	return errors.Join(errs...)
}

func (r *run) fillDisk(random *rand.Rand) error {
	i, gap := random.IntN(size), 300*time.Millisecond+upTo(random, 2200*time.Millisecond)
	defer r.lockMembers(i)()
	r.say("the disk of %s is full for %s", name(i), gap.Round(time.Millisecond))
	if err := r.cluster.network.fill(i); err != nil {
		return err
	}
	pause(r.ctx, gap)
	return r.cluster.network.empty(i)
}

// withSlowDisks adds 100 to 300 ms to each fsync of the given members while do runs. Other faults may hit the same members.
func (r *run) withSlowDisks(random *rand.Rand, members []int, do func() error) error {
	r.diskLock.Lock()
	defer r.diskLock.Unlock()
	delay, before := time.Duration(1+random.IntN(3))*100*time.Millisecond, r.disks.delayed.Load()
	r.say("each fsync of the members %d takes %s", members, delay)
	for _, i := range members {
		r.disks.setDelay(i, delay)
		defer r.disks.setDelay(i, 0)
	}
	if err := do(); err != nil || r.disks.delayed.Load() > before {
		return err
	}
	return errNotInjected
}

func (r *run) slowDisk(random *rand.Rand) error {
	members, gap := random.Perm(size)[:1+random.IntN(size)], time.Second+upTo(random, r.atMost(8*time.Second))
	return r.withSlowDisks(random, members, func() error { pause(r.ctx, gap); return nil })
}

// electSlowly kills the leader, and checks that the other two members elect a leader and accept a write while their disks are slow.
func (r *run) electSlowly(random *rand.Rand) error {
	if err := r.cluster.awaitHealthy(r.ctx); err != nil {
		return err
	}
	leader, _, err := r.leader()
	if err != nil {
		return err
	}
	queue := r.unique("election")
	err = r.withSlowDisks(random, others(leader), func() error {
		if err := r.cluster.kill(leader); err != nil {
			return err
		}
		began := time.Now()
		_, err := r.checkWrite("with slow disks after the leader was killed", &rowlockv1.NewTask{Queue: queue}, others(leader)...)
		r.say("waited %s for a write after kill -9 of leader %s", time.Since(began).Round(time.Millisecond), name(leader))
		return err
	})
	if err != nil && !errors.Is(err, errNotInjected) {
		return err
	}
	return cmp.Or(r.cluster.Start(r.ctx, leader), r.discard(queue), err)
}

// wipeWithPeerDown checks that a wiped member cannot help to lose acknowledged writes. It freezes one member, so that only the other two have the
// latest writes, then wipes one of those two and briefly kills or freezes the other. The lagging member and the empty one, which returns at
// its old address, must not form a quorum, because neither has those writes.
func (r *run) wipeWithPeerDown(random *rand.Rand) error {
	i, dead, missed, gap := random.IntN(size), random.IntN(2) == 0, upTo(random, 1500*time.Millisecond), upTo(random, 2*time.Second)
	late := (i + 1 + random.IntN(size-1)) % size
	last := size - i - late
	defer r.lockMembers(0, 1, 2)()
	if err := r.cluster.awaitHealthy(r.ctx); err != nil { // if a member already lacks data, the wipe could leave too few copies
		return err
	}
	r.say("freeze %s for %s, then wipe %s while %s is away for %s", name(late), missed.Round(time.Millisecond), name(i), name(last), gap.Round(time.Millisecond))
	if err := r.freeze(late, missed, func() error {
		if err := r.cluster.kill(i); err != nil {
			return err
		}
		if dead {
			return r.cluster.kill(last)
		}
		return r.cluster.Node(last).Signal(syscall.SIGSTOP)
	}); err != nil {
		return err
	}
	if err := os.RemoveAll(r.cluster.Members[i].DataDir); err != nil {
		return err
	}
	empty := make(chan error, 1)
	go func() { empty <- r.cluster.Start(r.ctx, i) }()
	pause(r.ctx, gap)
	var err error
	if dead {
		err = r.cluster.Start(r.ctx, last)
	} else {
		err = r.cluster.Node(last).Signal(syscall.SIGCONT)
	}
	if err := errors.Join(err, <-empty); err != nil {
		return err
	}
	return r.cluster.awaitHealthy(r.ctx)
}
