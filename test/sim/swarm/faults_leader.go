package swarm

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/sim"
)

// The faults in this file check the limits in the section "Leader health" of docs/INTERNALS.md.

func (r *run) transfer(random *rand.Rand) { r.transferTo(oneOf(random, r.Members...)) }

// transferTo asks for a transfer of the leadership, which other faults may prevent.
func (r *run) transferTo(m *sim.Member) {
	ctx, cancel := context.WithTimeout(r.ctx, callTimeout)
	defer cancel()
	_, err := pb.NewClusterServiceClient(r.connTo(m)).TransferLeadership(ctx, &pb.TransferLeadershipRequest{Id: m.Name})
	r.Logf("transfer the leadership to %s: %v", m, err)
}

// favorSlowMember makes a member with the longest timeouts the leader. Such a member rarely wins an election, but only it can still lead
// after its successor has been elected.
func (r *run) favorSlowMember() {
	speed := func(m *sim.Member) int { return slices.Index([]string{"slow", "default", "fast"}, r.profile(m)) }
	slowest := slices.MinFunc(r.Members, func(a, b *sim.Member) int { return speed(a) - speed(b) })
	if leader := r.leader(); leader != nil && speed(slowest) < speed(leader) {
		r.transferTo(slowest)
		r.sleep(300 * time.Millisecond)
	}
}

// settledLeader returns a leader that has committed entries for a while, and its term. It returns nil if the run has ended.
func (r *run) settledLeader() (leader *sim.Member, term uint64) {
	r.await("a leader to last for a second", func() error {
		leader = r.awaitHealthy()
		if leader == nil {
			return nil
		}
		term = leader.Status().Term
		r.sleep(500 * time.Millisecond)
		r.write(leader)
		r.sleep(500 * time.Millisecond)
		if !leads(leader, term) {
			return errors.New("the leader has changed")
		}
		return nil
	})
	return leader, term
}

func leads(m *sim.Member, term uint64) bool {
	s := m.Status()
	return s.Serving && s.Term == term
}

// cutOffLeader checks that the successor ends the requests that it had forwarded to the old leader, so that their clients can retry.
func (r *run) cutOffLeader(random *rand.Rand) {
	const prompt = 250 * time.Millisecond
	old, _ := r.settledLeader()
	if old == nil {
		return
	}
	r.pace.hurry()
	r.sleep(upTo(random, 300*time.Millisecond))
	defer r.separate([]sim.Host{old}, r.memberHosts())()
	var waiting sync.Map
	for _, m := range r.Others(old) {
		waiting.Store(m, nil)
		r.load.Go(func() {
			defer waiting.Delete(m)
			_, _ = pb.NewQueueServiceClient(r.connTo(m)).ListQueues(r.ctx, &pb.ListQueuesRequest{}) // an error is a response too
		})
	}
	var successor *sim.Member
	r.await("a successor of "+old.Name, func() error {
		successor = r.leader()
		if successor == nil || successor == old {
			return errors.New("there is none")
		}
		return nil
	})
	r.sleep(prompt)
	if _, waits := waiting.Load(successor); waits {
		r.violation("a request through %s still waits for %s, %s after it was replaced", successor, old, prompt)
	}
	r.sleep(r.lasting(random))
}

// cutOffFollower checks that a leader stays while it is connected to all members but one.
func (r *run) cutOffFollower(random *rand.Rand) {
	leader, term := r.settledLeader()
	if leader == nil {
		return
	}
	follower := oneOf(random, r.Others(leader)...)
	heal := r.separate([]sim.Host{follower}, oneOf(random, []sim.Host{leader}, r.memberHosts()))
	r.sleep(r.lasting(random))
	if !leads(leader, term) {
		r.violation("%s no longer leads in term %d, although only %s was cut off", leader, term, follower)
	}
	heal()
}

// stallFollowers checks that a leader steps down if its followers respond to heartbeats but store nothing.
func (r *run) stallFollowers(*rand.Rand) {
	leader, term := r.settledLeader()
	if leader == nil {
		return
	}
	limit := 5 * time.Second
	if r.profile(leader) == "slow" {
		limit *= 5
	}
	limit += time.Second // for the entries in flight, and the leader's next check
	for _, m := range r.Others(leader) {
		m.SetDiskDelay(limit + time.Second)
		defer m.SetDiskDelay(r.diskDelay)
	}
	r.load.Go(func() { r.write(leader) })
	r.sleep(limit)
	if leads(leader, term) {
		r.violation("%s still leads, although it has committed nothing for %s", leader, limit)
	}
}
