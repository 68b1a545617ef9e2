package session

import (
	"context"

	"github.com/rowlock/rowlock/task"
)

// A lease whose timeout could hide a dead worker becomes overdue, and lasts until the worker's fate
// is known (task/lease_overdue.go). This file ends those whose workers are known to have had them:
// all of a session's when its worker makes a request, and a last attempt once its start is reported.
// If a proposal is lost, the worker's next request or the end of its session ends the lease.

// EndOverdue ends the overdue leases of a session as timed out, and waits for the result. Call it
// for a request that shows that the session's worker is alive.
func (s *Keeper) EndOverdue(ctx context.Context, id uint64) error {
	var leases []task.LeaseRef
	s.member.Read(func(state task.View) { leases = state.OverdueLeases(id) })
	if len(leases) == 0 {
		return nil
	}

	finish := &task.Finish{}
	for _, lease := range leases {
		finish.Outcomes = append(finish.Outcomes, timedOut(id, lease))
	}
	return s.propose(ctx, []task.Command{finish})
}

// NoteOverdue makes Run end the last attempts of Effects.Overdue whose starts were reported.
func (s *Keeper) NoteOverdue(overdue []task.StopRequest) {
	if len(overdue) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, request := range overdue {
		session := s.sessions[request.Session]
		if session == nil {
			continue
		}
		if _, started := session.started[request.Lease.Token]; started {
			s.timeouts = append(s.timeouts, timedOut(request.Session, request.Lease))
		}
	}
	s.wakeRun()
}

// proposeTimeouts proposes the outcomes that NoteOverdue has collected.
func (s *Keeper) proposeTimeouts() {
	s.mu.Lock()
	outcomes := s.timeouts
	s.timeouts = nil
	s.mu.Unlock()

	if len(outcomes) > 0 {
		commands := []task.Command{&task.Finish{Outcomes: outcomes}}
		s.member.Submit(commands, true /* urgent */, func([]task.Result, error) {})
	}
}

// timedOut returns the outcome that ends an overdue lease.
func timedOut(session uint64, lease task.LeaseRef) task.Outcome {
	return task.Outcome{
		ID:      lease.ID,
		Token:   lease.Token,
		Kind:    task.OutcomeFail,
		Session: session,
		Revoke:  task.RevokedTimeout,
	}
}
