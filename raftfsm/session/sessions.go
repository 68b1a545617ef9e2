package session

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/task"
)

const (
	// expireBatch is how many sessions one command expires.
	expireBatch = 256
	// pruneStarted is the least number of started tokens at which those of ended leases are forgotten.
	pruneStarted = 256
	// spreadPart of the TTL is what a new leader adds at random, so that what it finds silent doesn't expire at once.
	spreadPart = 4
)

// ErrUnknown refuses to renew a worker session that is closed, expired or about to be.
var ErrUnknown = errors.New("unknown or expired worker session")

// Member is what a Keeper needs of the member that it is of.
type Member struct {
	TTL     time.Duration // how long a session lives without a renewal
	Valid   func() bool   // whether the leader lease holds
	Overlap time.Duration // how long after this member's election the previous leader's lease can hold
	Read    func(fn func(*task.Machine))
	Submit  func(cs []task.Command, urgent bool, done func([]task.Result, error))
	Now     func() task.Time // the state's time
	Refusal func() error     // why nothing is renewed by a member that doesn't lead
	Logger  *slog.Logger
	// Expired counts the sessions that were expired, and Pauses the times that all got a fresh TTL because no renewal could arrive.
	Expired, Pauses prometheus.Counter
}

// Keeper keeps the worker sessions of the leader alive, after etcd's lessor. Renewals stay here and are not
// replicated; only the end of a session goes through the log. All times are monotonic.
//
// Invariants:
//   - A session is renewed only while this leader's lease holds, so that an old leader that wakes up renews nothing.
//   - The previous leader may renew sessions until its lease ends. A new leader adds that time to every deadline, so that the worker
//     still times out first.
//   - Time during which renewals could not arrive (this process stood still, the leader lease was lost) counts for no
//     session.
//   - Once the expiry of a session has been proposed it is never renewed. The expiry carries the term, under another it
//     is refused.
//   - A new leader gives every session a full TTL, but for those whose silence the log knows: for these it counts from
//     there, and gives a third of a TTL at least, in which the worker can reach it. A dead worker's session ends although
//     no leader lasts for a TTL.
type Keeper struct {
	member Member
	wake   chan struct{}

	mu      sync.Mutex // guards the rest; the machine is never read under it
	leading bool
	term    uint64
	looked  time.Time // when run last looked with a valid lease
	all     map[uint64]*session
}

// session is what the leader knows of one.
type session struct {
	beat      time.Time // the last renewal
	deadline  time.Time
	expiring  bool // its end has been proposed, or is about to be
	proposing bool
	silent    bool                // the log has it as silent, or is about to
	heard     bool                // since then
	started   map[uint64]struct{} // tokens of leases whose worker said that it started
}

// New makes the sessions of a member, which doesn't lead yet.
func New(m Member) *Keeper {
	return &Keeper{member: m, wake: make(chan struct{}, 1)}
}

// TTL is how long a session lives without a renewal.
func (s *Keeper) TTL() time.Duration { return s.member.TTL }

// Renew keeps a session for another TTL.
//
// ErrUnknown: it is closed, expired or about to be. *NotLeaderError: this member can't say.
func (s *Keeper) Renew(id uint64) error {
	known, err := s.renew(id)
	if known || err != nil {
		return err
	}
	open := false
	s.member.Read(func(m *task.Machine) { _, open = m.Session(id) })
	if !open {
		return ErrUnknown
	}
	s.Opened(id)
	_, err = s.renew(id)
	return err
}

func (s *Keeper) renew(id uint64) (known bool, err error) {
	valid := s.member.Valid()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.leading || !valid {
		return false, s.member.Refusal()
	}
	x := s.all[id]
	switch {
	case x == nil:
		return false, nil
	case x.expiring:
		return true, ErrUnknown
	}
	x.beat, x.heard = time.Now(), x.silent
	x.deadline = later(x.deadline, x.beat.Add(s.member.TTL))
	return true, nil
}

// Opened begins to watch over a session, with a full TTL. The leader calls it for every session that it opens.
func (s *Keeper) Opened(id uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leading && s.all[id] == nil {
		s.all[id] = s.fresh(time.Now())
		s.signal()
	}
}

func (s *Keeper) fresh(now time.Time) *session {
	return &session{beat: now, deadline: now.Add(s.member.TTL), started: map[uint64]struct{}{}}
}

// MarkStarted notes tokens of leases whose worker says that it has started: if the session expires, these count as
// deaths of a worker.
func (s *Keeper) MarkStarted(id uint64, tokens []uint64) {
	s.mu.Lock()
	x := s.all[id]
	if x == nil {
		s.mu.Unlock()
		return
	}
	for _, t := range tokens {
		x.started[t] = struct{}{}
	}
	prune := len(x.started) >= pruneStarted
	s.mu.Unlock()
	if prune {
		s.prune(id)
	}
}

// prune forgets the tokens of leases that have ended.
func (s *Keeper) prune(id uint64) {
	live := map[uint64]struct{}{}
	s.member.Read(func(m *task.Machine) {
		for _, l := range m.SessionLeases(id) {
			live[l.Token] = struct{}{}
		}
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	if x := s.all[id]; x != nil {
		for t := range x.started {
			if _, ok := live[t]; !ok {
				delete(x.started, t)
			}
		}
	}
}

// LastBeat is when this leader last heard of the session; zero if it doesn't know it.
func (s *Keeper) LastBeat(id uint64) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if x := s.all[id]; x != nil {
		return x.beat
	}
	return time.Time{}
}

// Lead begins a leadership: every open session gets what is left of its TTL and a random part of one.
func (s *Keeper) Lead(term uint64) {
	var open []task.Session
	s.member.Read(func(m *task.Machine) { open = m.Sessions() })
	state := s.member.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	s.leading, s.term, s.looked = true, term, now
	s.all = make(map[uint64]*session, len(open))
	for i := range open {
		x := s.fresh(now)
		if since := open[i].SilentSince; since != 0 {
			x.inherit(now, time.Duration(state-since)*time.Microsecond, s.member.TTL)
		}
		x.deadline = x.deadline.Add(s.member.Overlap + rand.N(s.member.TTL/spreadPart))
		s.all[open[i].ID] = x
	}
}

// Follow ends a leadership.
func (s *Keeper) Follow() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leading, s.all = false, nil
}

// Applied takes note of the sessions that an entry opened or ended. own are its commands, with their results, if this leader proposed it.
func (s *Keeper) Applied(own []task.Command, results []task.Result, closed []uint64) {
	for i, c := range own {
		if _, ok := task.Inner(c).(*task.OpenSession); ok && results[i].Code == task.OK && len(results[i].Items) > 0 {
			s.Opened(uint64(results[i].Items[0].ID))
		}
	}
	if len(closed) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range closed {
		delete(s.all, id)
	}
}

func (s *Keeper) signal() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// Run expires silent sessions until ctx is done.
func (s *Keeper) Run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		timer.Reset(s.look())
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
		case <-timer.C:
		}
	}
}

// beatPart of the TTL is how often run looks at least: a longer gap means that this process stood still.
const beatPart = 10

// look gives back lost time, proposes what has expired and who fell silent, and returns how long to wait until the next look.
func (s *Keeper) look() time.Duration {
	step := s.member.TTL / beatPart
	if !s.member.Valid() {
		return step
	}
	marks := s.mayMark()
	now := time.Now()
	s.mu.Lock()
	if !s.leading {
		s.mu.Unlock()
		return step
	}
	if gap := now.Sub(s.looked); gap > 2*step {
		s.giveTime(now, gap)
	}
	s.looked = now
	wait, due := s.due(now, step)
	var changed []task.Silence
	if marks {
		changed = s.changed(now)
	}
	term := s.term
	s.mu.Unlock()
	if len(changed) > 0 {
		s.mark(term, changed)
	}
	if len(due) > 0 {
		s.expire(due)
	}
	return wait
}

// giveTime moves all deadlines by the time in which no renewal could arrive, and at least a third of a TTL away: the
// workers have to reach this leader first. Needs mu.
func (s *Keeper) giveTime(now time.Time, gap time.Duration) {
	s.member.Pauses.Inc()
	s.member.Logger.Warn("heartbeats could not be received for a while; extending worker sessions", "gap", gap, "sessions", len(s.all))
	for _, x := range s.all {
		if !x.expiring {
			x.deadline = later(x.deadline.Add(gap), now.Add(s.member.TTL/3))
		}
	}
}

// due marks sessions whose end is to be proposed now, and tells when to look again. Needs mu.
func (s *Keeper) due(now time.Time, step time.Duration) (wait time.Duration, due []uint64) {
	wait = step
	for id, x := range s.all {
		left := x.deadline.Sub(now)
		switch {
		case x.proposing:
		case left > 0:
			wait = min(wait, left)
		case len(due) < expireBatch:
			x.expiring, x.proposing = true, true
			due = append(due, id)
		default:
			wait = 0
		}
	}
	return wait, due
}

// expire proposes the end of sessions. Of the leases that their workers hold, those that were started count as deaths.
func (s *Keeper) expire(ids []uint64) {
	c := &task.ExpireSessions{Sessions: make([]task.Expiry, len(ids))}
	leases := make([][]task.LeaseRef, len(ids))
	s.member.Read(func(m *task.Machine) {
		for i, id := range ids {
			leases[i] = m.SessionLeases(id)
		}
	})
	s.mu.Lock()
	c.Term = s.term
	for i, id := range ids {
		c.Sessions[i].Session = id
		x := s.all[id]
		if x == nil {
			continue // closed meanwhile, which the machine will say
		}
		for _, l := range leases[i] {
			if _, ok := x.started[l.Token]; ok {
				c.Sessions[i].Started = append(c.Sessions[i].Started, l.Token)
			}
		}
	}
	s.mu.Unlock()
	s.member.Logger.Info("expiring worker sessions", "sessions", ids)
	s.member.Submit([]task.Command{c}, true, func(rs []task.Result, err error) { s.expired(c, rs, err) })
}

// expired takes note of the answer. What failed is proposed again; it isn't renewed in between, as the first proposal
// may yet come to be.
func (s *Keeper) expired(c *task.ExpireSessions, rs []task.Result, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range c.Sessions {
		if err == nil && rs[0].Code == task.OK {
			s.member.Expired.Inc()
			delete(s.all, c.Sessions[i].Session)
			continue
		}
		if x := s.all[c.Sessions[i].Session]; x != nil {
			x.proposing = false
			x.deadline = time.Now().Add(s.member.TTL / beatPart)
		}
	}
}

// silentPart of the TTL is how often a worker beats at least. One that is late by a step of run as well is silent.
const silentPart = 3

// inherit goes on with a silence that an earlier leader noted. The clocks of two leaders may differ: the worker gets at
// least a third of a TTL to reach this one, and never more than a full one.
func (x *session) inherit(now time.Time, silence, ttl time.Duration) {
	silence = min(max(silence, 0), ttl-ttl/silentPart)
	x.beat = now.Add(-silence)
	x.deadline = x.beat.Add(ttl)
	x.silent = true
}

// silence is for how long a session hasn't been renewed, without the time in which no renewal could arrive.
func (x *session) silence(now time.Time, ttl time.Duration) time.Duration {
	return max(ttl-x.deadline.Sub(now), 0)
}

// mayMark reports whether all members know the command.
func (s *Keeper) mayMark() (may bool) {
	s.member.Read(func(m *task.Machine) { may = m.FeatureLevel() >= task.LevelMarkSilent })
	return may
}

// changed returns the sessions whose worker fell silent, or was heard again, since the log was told. Needs mu.
func (s *Keeper) changed(now time.Time) []task.Silence {
	var list []task.Silence
	for id, x := range s.all {
		silence := x.silence(now, s.member.TTL)
		change := task.Silence{Session: id}
		switch {
		case x.expiring:
			continue
		case x.silent && x.heard:
		case !x.silent && silence > s.member.TTL/silentPart+s.member.TTL/beatPart:
			change.For = silence.Microseconds()
		default:
			continue
		}
		x.silent, x.heard = !x.silent, false
		if list = append(list, change); len(list) == expireBatch {
			break
		}
	}
	return list
}

// mark has the log note who is silent.
func (s *Keeper) mark(term uint64, list []task.Silence) {
	c := &task.MarkSilent{Term: term, Silences: list}
	s.member.Submit([]task.Command{c}, true, func(rs []task.Result, err error) {
		if err != nil || rs[0].Code != task.OK {
			s.unmark(list)
		}
	})
}

// unmark takes back what wasn't noted; the next look tries again.
func (s *Keeper) unmark(list []task.Silence) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, change := range list {
		if x := s.all[change.Session]; x != nil {
			x.silent = change.For == 0
			x.heard = x.silent
		}
	}
}
