package swarm

import (
	"slices"
	"sync"
	"time"

	"github.com/rowlock/rowlock/internal/test/memnet"
	"github.com/rowlock/rowlock/test/sim"
)

// leaderLease is the longest time for which a leader may renew sessions after it last reached a quorum.
const leaderLease = 500 * time.Millisecond

// link is the direction between two hosts.
type link struct{ from, to sim.Host }

// links records the cuts, so that overlapping faults do not heal each other's.
type links struct {
	mu   sync.Mutex // guards cuts
	cuts map[link]cut
}

type cut struct {
	faults int
	since  time.Time
}

func (r *run) memberHosts() (hosts []sim.Host) {
	for _, m := range r.Members {
		hosts = append(hosts, m)
	}
	return hosts
}

func (r *run) eachLink(from, to []sim.Host, do func(link)) {
	for _, a := range from {
		for _, b := range to {
			if a != b {
				do(link{a, b})
			}
		}
	}
}

// cut holds back the data from some hosts to others, until heal is called.
func (r *run) cut(from, to []sim.Host) (heal func()) {
	r.Logf("cut %s -> %s", from, to)
	r.eachLink(from, to, func(l link) { r.countCut(l, 1) })
	return func() {
		r.Logf("heal %s -> %s", from, to)
		r.eachLink(from, to, func(l link) { r.countCut(l, -1) })
	}
}

// separate cuts both directions.
func (r *run) separate(some, others []sim.Host) (heal func()) {
	there, back := r.cut(some, others), r.cut(others, some)
	return func() { there(); back() }
}

func (r *run) countCut(l link, change int) {
	r.links.mu.Lock()
	defer r.links.mu.Unlock()
	if r.links.cuts == nil {
		r.links.cuts = map[link]cut{}
	}
	c := r.links.cuts[l]
	if c.faults == 0 {
		c.since = time.Now()
		r.Link(l.from, l.to).Cut()
	}
	c.faults += change
	r.links.cuts[l] = c
	if c.faults == 0 {
		delete(r.links.cuts, l)
		r.Link(l.from, l.to).Heal()
	}
}

// setDelay makes a link slower than usual by extra.
func (r *run) setDelay(l link, extra time.Duration) {
	delay := memnet.DefaultDelay
	_, fromMember := l.from.(*sim.Member)
	_, toMember := l.to.(*sim.Member)
	if fromMember && toMember {
		delay = r.latency
	}
	r.Link(l.from, l.to).SetDelay(delay+extra, (delay+extra)/4)
}

// reachable returns the members to which m has been able to send at some moment since the given time, including itself.
func (r *run) reachable(m *sim.Member, since time.Time) []*sim.Member {
	r.links.mu.Lock()
	defer r.links.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(r.Members), func(to *sim.Member) bool {
		c, ok := r.links.cuts[link{m, to}]
		return ok && c.since.Before(since)
	})
}

// checkQuorum checks a successful response of m. A leader, which is m or a member that m forwards to, must have reached a majority of
// its voters since the given time.
func (r *run) checkQuorum(what string, m *sim.Member, since time.Time) {
	for _, leader := range r.reachable(m, since) {
		reached := r.reachable(leader, since)
		if len(reached) == len(r.Members) {
			return
		}
		voters := votersOf(leader.Status())
		reached = slices.DeleteFunc(reached, func(m *sim.Member) bool { return !slices.Contains(voters, m.Name) })
		if len(voters) == 0 || len(reached) > len(voters)/2 { // a member that has just been killed no longer tells its voters
			return
		}
	}
	r.violation("%s has acknowledged %s, although no quorum was reachable for the last %s", m, what, time.Since(since))
}
