package session

import (
	"context"
	"slices"

	"github.com/rowlock/rowlock/task"
)

// SaveStarts replicates the reported starts that must outlive this leader, if any is not replicated
// yet, and waits for the result. Those are all starts of a local session, and otherwise the starts
// of tasks that allow one worker death.
func (s *Keeper) SaveStarts(ctx context.Context, id uint64) error {
	s.mu.Lock()
	x := s.sessions[id]
	s.mu.Unlock()
	if x == nil {
		return nil
	}
	var leases []task.LeaseRef
	var saved []uint64
	s.member.Read(func(state task.View) {
		if x.local {
			leases = state.SessionLeases(id)
			saved = state.RecordedStarts(id)
		} else {
			leases = state.UnrecordedLeases(id)
		}
	})
	s.mu.Lock()
	started := x.startedTokens(leases)
	s.mu.Unlock()
	if !slices.ContainsFunc(started, func(token uint64) bool { _, found := slices.BinarySearch(saved, token); return !found }) {
		return nil
	}
	return s.propose(ctx, []task.Command{&task.RecordStarts{Session: id, Tokens: started}})
}
