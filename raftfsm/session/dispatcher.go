package session

import (
	"slices"
	"time"

	"github.com/rowlock/rowlock/task"
)

// settleInterval is how often an expiry that waits for a Lease command is tried again.
const settleInterval = 10 * time.Millisecond

// Dispatcher is the part of the leader that leases tasks to sessions. It knows which leases may
// never have reached their workers.
type Dispatcher interface {
	// StopLeasing stops leasing tasks to sessions that are about to expire. It returns those that
	// still have a Lease command in flight.
	StopLeasing(sessions []uint64) (busy []uint64)
	// Lose is called before leases end without a start or an outcome. It returns those that count
	// as lost, and those to release instead.
	Lose(leases []task.LeaseRef) (counted, excused []task.LeaseRef)
}

// SetDispatcher sets the dispatcher that the Keeper consults before it expires a session. Without
// one, every lost lease counts.
func (s *Keeper) SetDispatcher(d Dispatcher) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dispatcher = d
}

// settle returns the expiring sessions whose leases all count against their tasks. It postpones the
// expiry of the others until their Lease commands have been applied, and their excused leases have
// been released.
func (s *Keeper) settle(d Dispatcher, ids []uint64) (settled []uint64) {
	busy := d.StopLeasing(ids)
	for _, id := range ids {
		if slices.Contains(busy, id) {
			s.postpone(id, settleInterval)
			continue
		}
		_, excused := d.Lose(s.unstarted(id))
		if len(excused) > 0 {
			s.release(id, excused)
			continue
		}
		settled = append(settled, id)
	}
	return settled
}

// unstarted returns a session's leases whose tasks are not known to have started.
func (s *Keeper) unstarted(id uint64) (leases []task.LeaseRef) {
	s.member.Read(func(state task.View) { leases = state.SessionLeases(id) })
	s.mu.Lock()
	defer s.mu.Unlock()
	x := s.sessions[id]
	if x == nil {
		return nil
	}
	return slices.DeleteFunc(leases, func(l task.LeaseRef) bool {
		_, started := x.started[l.Token]
		return started
	})
}

// release releases leases of an expiring session, and then resumes its expiry. Unlike the expiry,
// the release takes effect in any term. It therefore revokes the leases, in case the session lives
// on.
func (s *Keeper) release(id uint64, leases []task.LeaseRef) {
	c := &task.Finish{Outcomes: make([]task.Outcome, len(leases))}
	for i, l := range leases {
		c.Outcomes[i] = task.Outcome{ID: l.ID, Token: l.Token, Kind: task.OutcomeRelease, Session: id, Revoke: task.RevokedUnlisted}
	}
	s.member.Submit([]task.Command{c}, true, func(_ []task.Result, err error) {
		if err != nil {
			s.postpone(id, s.member.TTL/checksPerTTL)
			return
		}
		s.postpone(id, 0)
	})
}

// postpone makes Run try an expiry again after a delay. The session cannot be renewed in the
// meantime.
func (s *Keeper) postpone(id uint64, delay time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if x := s.sessions[id]; x != nil && x.expiryInFlight { // in a later term, the session has a new record
		x.expiryInFlight = false
		x.deadline = time.Now().Add(delay)
		s.wakeRun()
	}
}
