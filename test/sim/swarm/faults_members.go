package swarm

import (
	"context"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/sim"
)

func (r *run) killMember(random *rand.Rand) {
	m := r.victim(random)
	r.exclusively(m, func() {
		m.Kill()
		r.sleep(r.lasting(random))
		m.Start()
	})
}

func (r *run) killAll(random *rand.Rand) {
	for _, m := range r.Members {
		m.Kill()
	}
	for _, i := range random.Perm(len(r.Members)) {
		r.sleep(upTo(random, time.Second))
		r.Members[i].Start()
	}
}

func (r *run) stopMember(random *rand.Rand) {
	m := r.victim(random)
	r.exclusively(m, func() {
		if err := m.Stop(); err != nil {
			r.violation("%s has not stopped cleanly: %v", m, err)
		}
		r.sleep(r.lasting(random))
		m.Start()
	})
}

func (r *run) freezeMember(random *rand.Rand) {
	m := r.victim(random)
	r.exclusively(m, func() {
		defer m.Freeze()()
		r.sleep(r.lasting(random))
	})
}

func (r *run) slowDisks(random *rand.Rand) {
	for _, m := range some(random, r.Members) {
		m.SetDiskDelay(upTo(random, 400*time.Millisecond))
		defer m.SetDiskDelay(r.diskDelay)
	}
	r.sleep(r.lasting(random))
}

// replaceable returns a member that can leave. Without the holder, the feature level would rightly rise.
func (r *run) replaceable(random *rand.Rand) *sim.Member {
	m := r.victim(random)
	if m.Name == holder && r.holding.Load() {
		return r.Members[1]
	}
	return m
}

func (r *run) wipeMember(random *rand.Rand) { r.rejoinEmpty(r.replaceable(random), random) }

func (r *run) rejoinEmpty(m *sim.Member, random *rand.Rand) {
	m.Wipe()
	r.sleep(upTo(random, time.Second))
	m.Start()
	r.awaitHealthy()
}

func (r *run) removeMember(random *rand.Rand) {
	m := r.replaceable(random)
	r.Logf("remove %s", m)
	r.await("the removal of "+m.Name, func() error {
		ctx, cancel := context.WithTimeout(r.ctx, callTimeout)
		defer cancel()
		_, err := pb.NewClusterServiceClient(r.connTo(r.Others(m)[0])).RemoveMember(ctx, &pb.RemoveMemberRequest{Id: m.Name})
		if status.Code(err) == codes.NotFound { // an earlier attempt has succeeded
			return nil
		}
		return err
	})
	r.sleep(r.lasting(random))
	r.rejoinEmpty(m, random)
}

func (r *run) replaceWithEmpty(random *rand.Rand) {
	r.replace(random, func() {
		for _, m := range r.Members {
			m.Wipe()
		}
	})
}

func (r *run) replaceWithCopy(random *rand.Rand) {
	rollBack := r.CopyDisks()
	r.sleep(r.lasting(random))
	r.replace(random, rollBack)
}

// replace starts another cluster at the same addresses, while the clients and workers keep running. destroy must kill all members.
func (r *run) replace(random *rand.Rand, destroy func()) {
	r.audit()
	destroy()
	r.sleep(10*time.Millisecond + upTo(random, r.ttl/2)) // the old cluster's last responses arrive
	r.nextEra()
	r.pace.hurry()
	for _, m := range r.Members[:r.voters] { // no more servers than expected may bootstrap a cluster
		m.Start()
	}
	for i := 0; i < 50 && r.leader() == nil; i++ { // the voters of a copy may include the others
		r.sleep(100 * time.Millisecond)
	}
	for _, m := range r.Members[r.voters:] {
		m.Start()
	}
	r.awaitHealthy()
}
