package swarm

import (
	"context"
	"fmt"
	"time"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// session is what a worker knows about one of its sessions.
type session struct {
	id      uint64
	era     int
	renewed time.Time // when the last acknowledged heartbeat was sent; the worker must stop its handlers one TTL later
	agreed  time.Time // the same, for heartbeats whose leases the leader has confirmed
	// promised is the time before which the cluster must not end the session. It is one TTL after renewed, unless the session has ever
	// been silent. The log may then still mark it as silent, and a new leader grants it only a third of the TTL (ADR 5).
	promised time.Time
	silent   bool
	starts   map[uint64]bool // the tokens whose starts the worker has reported
}

// lease is what a worker knows about one of its leases.
type lease struct {
	*pb.LeasedTask
	task     *record
	session  *session
	received moment
	handler  context.Context // done once the worker no longer works on the task; nil until it starts
	started  bool            // the worker has sent a report of the start
	reports  [outcomes]report
}

type outcome int

const (
	complete outcome = iota
	fail
	postpone // a snooze or a release
	outcomes
)

// report is the fate of an outcome, which may have been sent several times.
type report struct {
	sent, refused bool
	acked         moment
}

// result is what a handler returns, so that a task shows which lease has completed it.
func result(name []byte, token uint64) string { return fmt.Sprintf("%s under %d", name, token) }

// opened records a session that was opened by a request sent at the given time.
func (l *ledger) opened(id uint64, sent time.Time) *session {
	l.issue("session", id)
	s := &session{id: id, era: l.currentEra(), renewed: sent, starts: map[uint64]bool{}}
	l.renewed(s, sent, false)
	return s
}

// renewed records the response to a heartbeat. agreed means that the worker holds no lease that the cluster has ended.
func (l *ledger) renewed(s *session, sent time.Time, agreed bool) {
	defer l.lock()()
	s.silent = s.silent || time.Since(s.renewed) > l.sessionTTL*2/5
	promised := sent.Add(l.sessionTTL)
	if s.silent {
		promised = sent.Add(l.sessionTTL / 3)
	}
	s.renewed, s.promised = later(s.renewed, sent), later(s.promised, promised)
	if agreed {
		s.agreed = later(s.agreed, sent)
	}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// closing records that the worker gives its session up.
func (l *ledger) closing(s *session) {
	defer l.lock()()
	s.era = 0
}

// lasts reports whether the cluster has promised that a session is still open. The caller must hold l.mu.
func (l *ledger) lasts(s *session) bool { return s.era == l.era && time.Now().Before(s.promised) }

// expired records that the cluster no longer knows a session.
func (l *ledger) expired(s *session) {
	defer l.lock()()
	l.counts[expiredSession]++
	if l.lasts(s) {
		l.fail("session %d has ended %s after an acknowledged heartbeat was sent, and the TTL is %s", s.id, time.Since(s.renewed), l.sessionTTL)
	}
}

func (l *ledger) promise(s *session) time.Time {
	defer l.lock()()
	return s.promised
}

// deadline returns when the handlers of a session must have been cancelled.
func (l *ledger) deadline(s *session) time.Time {
	defer l.lock()()
	return s.renewed.Add(l.sessionTTL)
}

// leased records a lease, and checks that the task's earlier leases are over.
func (l *ledger) leased(s *session, given *pb.LeasedTask) *lease {
	defer l.lock()()
	t := l.identify(given.GetId(), string(given.GetPayload()))
	current := &lease{LeasedTask: given, task: t, session: s, received: l.now()}
	// A copy issues tokens again, and a stream reports a start by its token alone.
	current.started = s.starts[given.GetToken()]
	if t.sent.era != l.era {
		return current
	}
	for token, earlier := range t.leases {
		running := earlier.handler != nil && earlier.handler.Err() == nil
		switch {
		case token == given.GetToken() && earlier.session != s:
			l.fail("sessions %d and %d both got token %d for %s", earlier.session.id, s.id, token, t.name)
		case token == given.GetToken():
			return earlier
		case token > given.GetToken() || !running:
		// A lease that took long to arrive may have been reclaimed on its way, so it is safe only once a heartbeat has confirmed it.
		case l.lasts(earlier.session) && earlier.session.agreed.After(earlier.received.at):
			l.fail("%s was leased under token %d while session %d runs it under token %d, %s after an acknowledged heartbeat was sent",
				t.name, given.GetToken(), earlier.session.id, token, time.Since(earlier.session.renewed))
		default:
			l.counts[overlappingHandlers]++
		}
	}
	t.leases[given.GetToken()] = current
	return current
}

// running records that the worker works on a lease until ctx is done.
func (l *ledger) running(ctx context.Context, held *lease) {
	defer l.lock()()
	held.handler = ctx
}

func (l *ledger) reportingStart(held *lease) {
	defer l.lock()()
	held.started, held.session.starts[held.GetToken()] = true, true
}

func (l *ledger) reporting(held *lease, o outcome) {
	defer l.lock()()
	held.reports[o].sent = true
}

func (l *ledger) accepted(held *lease, o outcome) {
	defer l.lock()()
	held.reports[o].acked = l.now()
	if o != complete {
		return
	}
	t, text := held.task, result(held.GetPayload(), held.GetToken())
	if t.completed.era == l.era && t.result != text {
		l.fail("two completions were acknowledged: %s, and %s", t.result, text)
	}
	t.id, t.completed, t.result, l.latest = held.GetId(), l.now(), text, t
}

func (l *ledger) refused(held *lease, o outcome) {
	defer l.lock()()
	held.reports[o].refused = true
	l.counts[refusedOutcome]++
	if held.received.era != l.era {
		l.counts[foreignOutcome]++
	}
}
