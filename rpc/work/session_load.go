package work

import (
	"time"

	"github.com/rowlock/rowlock/task"
)

// failureMemory is how long a worker takes no other worker's turn after a task or step has failed
// on it. Its last outcome is not enough: a broken worker may complete tasks of other kinds, and a
// failed step suspends its task.
const failureMemory = time.Minute

// sessionLoad is how busy a session's worker is. It outlives the session's streams and requests. It
// only affects which worker gets a task, so it may lag behind the state machine.
type sessionLoad struct {
	session   uint64
	held      int  // leases in the state machine
	requested int  // leases that the session's streams and waiting requests have in flight
	failing   bool // its last outcome was neither a completion nor a suspension
	stale     bool // is in loadTable.stale

	failedAt     task.Time // the last failure of a task or step, in state time
	suspectUntil time.Time // failureMemory after failedAt; reset to zero once that has passed
}

// suspect reports whether the worker may look idle only because its tasks fail at once.
func (l *sessionLoad) suspect() bool {
	return l.failing || !l.suspectUntil.IsZero()
}

// refresh updates the load from the state machine, and reports whether the session is open.
func (l *sessionLoad) refresh(state task.View) (open bool) {
	l.held, _, open = state.SessionHeld(l.session)

	// Convert to the local clock, because the state time stands still in an idle cluster.
	if at := state.SessionFailedAt(l.session); at != l.failedAt {
		age := time.Duration(max(state.Now()-at, 0)) * time.Microsecond
		l.failedAt = at
		l.suspectUntil = time.Now().Add(failureMemory - age)
	}
	if !l.suspectUntil.IsZero() && time.Now().After(l.suspectUntil) {
		l.suspectUntil = time.Time{}
	}
	return open
}

// loadTable has the loads of the sessions, so that Companions need not wait for the state machine's
// lock. It is guarded by dispatcher.mu.
type loadTable struct {
	sessions map[uint64]*sessionLoad
	stale    []*sessionLoad
}

func (t *loadTable) of(session uint64) *sessionLoad {
	load := t.sessions[session]
	if load == nil {
		load = &sessionLoad{session: session}
		t.sessions[session] = load
	}
	return load
}

// touch returns a session's load, and marks it for the next recount.
func (t *loadTable) touch(session uint64) *sessionLoad {
	load := t.of(session)
	if !load.stale {
		load.stale = true
		t.stale = append(t.stale, load)
	}
	return load
}

// recount refreshes the loads of the touched sessions.
func (t *loadTable) recount(state task.View) {
	for _, load := range t.stale {
		load.refresh(state)
		load.stale = false
	}
	t.stale = t.stale[:0]
}

// sweep forgets the sessions that have ended. It refreshes the others, because leases can end and
// steps can fail without the dispatcher.
func (t *loadTable) sweep(state task.View) {
	for session, load := range t.sessions {
		open := load.refresh(state)
		if !open {
			delete(t.sessions, session)
		}
	}
}

// report records a session's latest outcome.
func (t *loadTable) report(session uint64, kind task.OutcomeKind) {
	t.touch(session).failing = kind != task.OutcomeComplete && kind != task.OutcomeSuspend
}

// revoked records the end of a lease. A timeout counts as a failure, or else a frozen worker would
// keep looking idle.
func (t *loadTable) revoked(session uint64, why task.RevokeReason) {
	load := t.touch(session)
	if why == task.RevokedTimeout {
		load.failing = true
	}
}

// reported records the outcomes of one session. It runs on the apply goroutine, so a recount follows.
func (d *dispatcher) reported(outcomes []task.Outcome) {
	last := &outcomes[len(outcomes)-1]
	d.mu.Lock()
	defer d.mu.Unlock()
	d.loads.report(last.Session, last.Kind)
}

// reportedEarlier records an outcome whose entry has already been applied.
func (d *dispatcher) reportedEarlier(session uint64, kind task.OutcomeKind) {
	d.inspect(func(state task.View) {
		d.loads.report(session, kind)
		d.loads.recount(state)
	})
}
