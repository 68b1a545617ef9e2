package swarm

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/rowlock/rowlock/test/sim"
)

// sides divides the members into the victim with its companions, and the rest. The companions are at most half of the other members, or
// the standbys, which can make a minority of the voters a majority of the members.
func (r *run) sides(random *rand.Rand) (near, far []sim.Host) {
	victim := r.victim(random)
	others, voters := r.Others(victim), votersOf(victim.Status())
	companions, byRole := random.IntN(len(others)/2+1), random.IntN(2) == 0
	near = []sim.Host{victim}
	for n, i := range random.Perm(len(others)) {
		if byRole && !slices.Contains(voters, others[i].Name) || !byRole && n < companions {
			near = append(near, others[i])
		} else {
			far = append(far, others[i])
		}
	}
	return near, far
}

func (r *run) split(random *rand.Rand) {
	defer r.separate(r.sides(random))()
	r.sleep(r.lasting(random))
}

func (r *run) splitOneWay(random *rand.Rand) {
	from, to := r.sides(random)
	if random.IntN(2) == 0 {
		from, to = to, from
	}
	defer r.cut(from, to)()
	r.sleep(r.lasting(random))
}

// flap cuts and heals the two directions of a split independently, so that old responses arrive while new requests do not.
func (r *run) flap(random *rand.Rand) {
	near, far := r.sides(random)
	var directions sync.WaitGroup
	for _, d := range [][2][]sim.Host{{near, far}, {far, near}} {
		random := rand.New(rand.NewPCG(random.Uint64(), 0))
		directions.Go(func() {
			for range 4 {
				r.pace.hurry()
				r.sleep(upTo(random, 200*time.Millisecond))
				heal := r.cut(d[0], d[1])
				r.sleep(upTo(random, oneOf(random, 200*time.Millisecond, time.Second)))
				heal()
			}
		})
	}
	directions.Wait()
}

func (r *run) delayMembers(random *rand.Rand) {
	r.delay(random, some(random, r.memberHosts()), r.memberHosts(), 300*time.Millisecond)
}

func (r *run) delayClients(random *rand.Rand) {
	from, to := r.memberHosts(), some(random, r.clientHosts())
	if random.IntN(2) == 0 {
		from, to = to, from
	}
	r.delay(random, from, to, r.ttl/2)
}

func (r *run) delay(random *rand.Rand, from, to []sim.Host, most time.Duration) {
	extra := upTo(random, most)
	r.Logf("delay %s -> %s by %s", from, to, extra)
	r.eachLink(from, to, func(l link) { r.setDelay(l, extra) })
	r.sleep(r.lasting(random))
	r.Logf("end the delay of %s -> %s", from, to)
	r.eachLink(from, to, func(l link) { r.setDelay(l, 0) })
	r.sleep(2 * extra) // data that is still in flight must not arrive after the next fault has replaced the cluster
}

func (r *run) firewall(random *rand.Rand) {
	m := r.victim(random)
	r.exclusively(m, func() {
		defer m.Reject()()
		r.sleep(r.lasting(random))
	})
}

func (r *run) workerHosts() (hosts []sim.Host) {
	for _, slot := range r.slots {
		hosts = append(hosts, slot.Load().program)
	}
	return hosts
}

func (r *run) clientHosts() []sim.Host {
	hosts := r.workerHosts()
	for _, p := range r.programs {
		hosts = append(hosts, p)
	}
	return hosts
}

// cutOffWorkers separates the SDK's workers from the cluster, while the producers continue.
func (r *run) cutOffWorkers(random *rand.Rand) {
	defer r.separate(r.workerHosts(), r.memberHosts())()
	r.sleep(r.ttl/2 + r.lasting(random))
}

// cutOffClients holds back the requests, the responses or both, between some programs and some members.
func (r *run) cutOffClients(random *rand.Rand) {
	clients, members := some(random, r.clientHosts()), oneOf(random, r.memberHosts(), some(random, r.memberHosts()))
	directions := [][2][]sim.Host{{clients, members}, {members, clients}}
	for _, d := range some(random, directions) {
		defer r.cut(d[0], d[1])()
	}
	r.sleep(r.lasting(random))
}
