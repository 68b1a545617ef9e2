package work

import (
	"github.com/rowlock/rowlock/task"
)

// sessionLoad is how busy a session's worker is. It outlives the session's streams and requests. It only affects which worker gets a task,
// so it may lag behind the state machine.
type sessionLoad struct {
	session   uint64
	held      int  // leases in the state machine
	requested int  // leases that the session's streams and waiting requests have in flight
	failing   bool // its last outcome was neither a completion nor a suspension
	stale     bool // is in loadTable.stale
}

// loadTable has the loads of the sessions, so that Companions need not wait for the state machine's lock. It is guarded by dispatcher.mu.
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

// recount copies the lease counts of the touched sessions from the state machine.
func (t *loadTable) recount(m *task.Machine) {
	for _, load := range t.stale {
		load.held, _, _ = m.SessionHeld(load.session)
		load.stale = false
	}
	t.stale = t.stale[:0]
}

// sweep forgets the sessions that have ended. It recounts the others, because the member can end leases without the dispatcher.
func (t *loadTable) sweep(m *task.Machine) {
	for session, load := range t.sessions {
		held, _, open := m.SessionHeld(session)
		load.held = held
		if !open {
			delete(t.sessions, session)
		}
	}
}

// report records a session's latest outcome.
func (t *loadTable) report(session uint64, kind task.OutcomeKind) {
	t.touch(session).failing = kind != task.OutcomeComplete && kind != task.OutcomeSuspend
}

// revoked records the end of a lease. A timeout counts as a failure, or else a frozen worker would keep looking idle.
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
	d.inspect(func(m *task.Machine) {
		d.loads.report(session, kind)
		d.loads.recount(m)
	})
}
