package chaos

import (
	"cmp"
	"errors"
	"math/rand/v2"
	"syscall"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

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

// setFrozen stops or continues member i. A simulation cannot freeze a member, and cuts it off instead; the caller must then hold
// partitionLock.
func (r *run) setFrozen(i int, frozen bool) error {
	switch {
	case r.simulated():
		return r.setCuts(linksOf(i), frozen)
	case frozen:
		return r.processes.Node(i).Signal(syscall.SIGSTOP)
	}
	return r.processes.Node(i).Signal(syscall.SIGCONT)
}

// freeze stops member i for the duration gap, and calls last just before the member continues.
func (r *run) freeze(i int, gap time.Duration, last func() error) error {
	if err := r.setFrozen(i, true); err != nil {
		return err
	}
	pause(r.ctx, gap)
	return errors.Join(last(), r.setFrozen(i, false))
}

// cutOneWay drops the packets from a member to both peers, from both peers to the member, or from the member to one peer. Clients can still
// reach it.
func (r *run) cutOneWay(random *rand.Rand) error {
	i, how, gap := random.IntN(size), random.IntN(3), 300*time.Millisecond+r.lasting(random, 2200*time.Millisecond)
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
	i, gap := random.IntN(size), 300*time.Millisecond+r.lasting(random, 2200*time.Millisecond)
	r.say("%s and the others don't reach each other for %s", name(i), gap.Round(time.Millisecond))
	return r.partition(gap, linksOf(i)...)
}

// linksOf returns the directions between member i and the others.
func linksOf(i int) [][2]int {
	next, last := others(i)[0], others(i)[1]
	return [][2]int{{i, next}, {i, last}, {next, i}, {last, i}}
}

// partition drops the packets in each direction {from, to} for the duration gap.
func (r *run) partition(gap time.Duration, directions ...[2]int) error {
	r.partitionLock.Lock() // one partition at a time, because healing one would also end the other
	defer r.partitionLock.Unlock()
	err := r.setCuts(directions, true)
	pause(r.ctx, gap)
	return errors.Join(err, r.setCuts(directions, false))
}

func (r *run) setCuts(directions [][2]int, cut bool) (err error) {
	for _, d := range directions {
		err = errors.Join(err, r.cluster.SetCut(r.ctx, d[0], d[1], cut))
	}
	return err
}

func (r *run) fillDisk(random *rand.Rand) error {
	i, gap := random.IntN(size), 300*time.Millisecond+r.lasting(random, 2200*time.Millisecond)
	defer r.lockMembers(i)()
	r.say("the disk of %s is full for %s", name(i), gap.Round(time.Millisecond))
	if err := r.processes.network.fill(r.ctx, i); err != nil {
		return err
	}
	pause(r.ctx, gap)
	return r.processes.network.empty(i)
}

// withSlowDisks adds 100 to 300 ms to each fsync of the given members while do runs. Other faults may hit the same members.
func (r *run) withSlowDisks(random *rand.Rand, members []int, do func() error) error {
	r.diskLock.Lock()
	defer r.diskLock.Unlock()
	delay, before := time.Duration(1+random.IntN(3))*100*time.Millisecond, r.cluster.DelayedWrites()
	r.say("each fsync of the members %d takes %s", members, delay)
	for _, i := range members {
		r.cluster.SetDiskDelay(i, delay)
		defer r.cluster.SetDiskDelay(i, 0)
	}
	if err := do(); err != nil || r.cluster.DelayedWrites() > before {
		return err
	}
	return errNotInjected
}

func (r *run) slowDisk(random *rand.Rand) error {
	members, gap := random.Perm(size)[:1+random.IntN(size)], time.Second+r.lasting(random, 8*time.Second)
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
		if err := r.cluster.Kill(leader); err != nil {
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
	if r.simulated() {
		r.partitionLock.Lock()
		defer r.partitionLock.Unlock()
	}
	r.say("freeze %s for %s, then wipe %s while %s is away for %s", name(late), missed.Round(time.Millisecond), name(i), name(last), gap.Round(time.Millisecond))
	if err := r.freeze(late, missed, func() error {
		if err := r.cluster.Kill(i); err != nil {
			return err
		}
		if dead {
			return r.cluster.Kill(last)
		}
		return r.setFrozen(last, true)
	}); err != nil {
		return err
	}
	if !dead && r.simulated() { // resuming member late also healed its link to member last
		if err := r.setFrozen(last, true); err != nil {
			return err
		}
	}
	if err := r.cluster.Wipe(i); err != nil {
		return err
	}
	empty := make(chan error, 1)
	go func() { empty <- r.cluster.Start(r.ctx, i) }()
	pause(r.ctx, gap)
	var err error
	if dead {
		err = r.cluster.Start(r.ctx, last)
	} else {
		err = r.setFrozen(last, false)
	}
	if err := errors.Join(err, <-empty); err != nil {
		return err
	}
	return r.cluster.awaitHealthy(r.ctx)
}
