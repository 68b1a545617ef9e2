package session

import (
	"context"
	"slices"
	"time"

	"github.com/rowlock/rowlock/task"
)

// A local session belongs to a worker in the server's own process. A task that crashes that worker also erases the Keeper's memory, so the
// starts of such a session are replicated, and the next process ends the session without waiting for its TTL.

// SaveStarts replicates the starts of a local session, if any is not replicated yet, and waits for the result. It does nothing for other
// sessions.
func (s *Keeper) SaveStarts(ctx context.Context, id uint64) error {
	s.mu.Lock()
	x := s.all[id]
	s.mu.Unlock()
	if x == nil || !x.local {
		return nil
	}
	var leases []task.LeaseRef
	var saved []uint64
	s.member.Read(func(m *task.Machine) { leases, saved = m.SessionLeases(id), m.RecordedStarts(id) })
	s.mu.Lock()
	started := x.startedOf(leases)
	s.mu.Unlock()
	if !slices.ContainsFunc(started, func(token uint64) bool { _, found := slices.BinarySearch(saved, token); return !found }) {
		return nil
	}
	return s.propose(ctx, []task.Command{&task.RecordStarts{Session: id, Tokens: started}})
}

// ForgetLocalStarts keeps the tasks of local sessions from counting a worker death in the next process. A server calls it when it stops
// gracefully. The sessions stay open, because their handlers may still be running.
func (s *Keeper) ForgetLocalStarts(ctx context.Context) error {
	var cs []task.Command
	for _, id := range s.localSessions() {
		cs = append(cs, &task.RecordStarts{Session: id})
	}
	if len(cs) == 0 {
		return nil
	}
	return s.propose(ctx, cs)
}

// ExpireLocal makes all local sessions expire now. A server calls it before its own process can open a session.
func (s *Keeper) ExpireLocal() {
	ids := s.localSessions()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range ids {
		if x := s.all[id]; x != nil {
			x.expiring, x.deadline = true, time.Now()
		}
	}
	s.signal()
}

func (s *Keeper) localSessions() (ids []uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, x := range s.all {
		if x.local {
			ids = append(ids, id)
		}
	}
	return ids
}

func (s *Keeper) propose(ctx context.Context, cs []task.Command) error {
	done := make(chan error, 1)
	s.member.Submit(cs, true, func(_ []task.Result, err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
