package swarm

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rowlock/rowlock/internal/server"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/test/sim"
)

// holder is the member that holds the feature level.
const holder = "n0"

func (r *run) configure(m *sim.Member, c *server.Config) {
	c.Node.Raft = r.timeouts(m)
	c.Node.Raft.TrailingBytes, c.Node.LogKind, c.Node.SessionTTL, c.Node.MaxVoters = r.trailingBytes, r.logKind, r.ttl, r.voters
	c.Node.Raft.HungDisk = time.Hour // a frozen member's watchdog still runs, and would take the freeze for a failed disk
	c.Node.ChecksumInterval = 2 * time.Second
	if r.selfRepair {
		c.Node.ScrubEvery = scrubEvery
	}
	if m.Name == holder && r.holding.Load() {
		c.Node.MaxFeatureLevel = r.heldLevel
	}
}

func (s *settings) profile(m *sim.Member) string { return s.profiles[m.Name[1]-'0'] }

func (s *settings) timeouts(m *sim.Member) raftfsm.RaftConfig {
	timeouts, _ := server.RaftProfile(s.profile(m))
	return timeouts
}

// leader returns the member that serves in the highest term, or nil if none serves.
func (r *run) leader() (leader *sim.Member) {
	var term uint64
	for _, m := range r.Members {
		if status := m.Status(); status.Serving && status.Term > term {
			leader, term = m, status.Term
		}
	}
	return leader
}

// awaitHealthy waits until all members follow one leader, at the level that they allow. It returns nil if the run has ended.
func (r *run) awaitHealthy() (leader *sim.Member) {
	r.await("all members to be healthy", func() error {
		leader = r.leader()
		if leader == nil {
			return errors.New("no member leads")
		}
		return r.follow(leader.Status())
	})
	if r.ctx.Err() != nil {
		return nil
	}
	return leader
}

func (r *run) follow(leader raftfsm.Status) error {
	if len(leader.Members) != len(r.Members) || len(votersOf(leader)) < r.voters || leader.FeatureLevel != r.allowedLevel() {
		return fmt.Errorf("the leader is at level %d, and has the members %+v", leader.FeatureLevel, leader.Members)
	}
	for _, m := range r.Members {
		s := m.Status()
		listed := slices.ContainsFunc(s.Members, func(listed raftfsm.Member) bool { return listed.ServerID == s.ServerID })
		if !listed || s.Term != leader.Term || !s.Follows || !slices.Equal(s.Members, leader.Members) {
			return fmt.Errorf("%s does not follow %s: %+v", m, leader.NodeID, s)
		}
	}
	return nil
}

func votersOf(s raftfsm.Status) (names []string) {
	for _, m := range s.Members {
		if m.Voter {
			names = append(names, m.NodeID)
		}
	}
	return names
}

func (r *run) allowedLevel() uint32 {
	if r.holding.Load() {
		return r.heldLevel
	}
	return task.SupportedLevel
}

// releaseLevel restarts the holder without its limit, as the last step of an upgrade does.
func (r *run) releaseLevel() {
	if r.holding.Load() && r.ctx.Err() == nil {
		r.Members[0].Kill()
		r.holding.Store(false)
		r.Members[0].Start()
	}
}

// watchMembers checks the rules that hold at every moment.
func (r *run) watchMembers() {
	type term struct {
		era    int
		number uint64
	}
	leaders := map[term]string{}
	for r.sleep(200 * time.Millisecond) {
		for _, m := range r.Members {
			if err := m.Exit(); err != nil {
				r.violation("%s has exited: %v", m, err)
			}
			s := m.Status()
			r.checkUndamaged(s)
			if s.FeatureLevel > r.allowedLevel() {
				r.violation("%s is at feature level %d, although %s allows only %d", m, s.FeatureLevel, holder, r.heldLevel)
			}
			if s.State != "leader" || m.Status().Term != s.Term { // the state and the term are not read atomically
				continue
			}
			current := term{r.currentEra(), s.Term}
			if other := leaders[current]; other != "" && other != m.Name {
				r.violation("%s and %s both lead in term %d", other, m, s.Term)
			}
			leaders[current] = m.Name
		}
	}
}

// checkLog checks that the members have found no difference between their states.
func (r *run) checkLog() {
	for line := range strings.Lines(r.Log()) {
		if strings.Contains(line, "state differs") || strings.Contains(line, "states differ") {
			r.violation("a member has logged: %s", line)
		}
	}
}
