package session

import (
	"context"
	"maps"
	"time"

	"github.com/rowlock/rowlock/task"
)

// A session's renewer is the credential of its latest request. Once the renewer is revoked, the
// session has only the default TTL, until another credential renews it. Renewers therefore matter
// only to sessions with a longer TTL, and other sessions have none.
//
// A change of renewer is replicated before the request proceeds, so that a new leader judges a
// session by the same credential. Below task.LevelSessionRenewers, only the current leader knows
// it.

// Credentials identifies the callers that renew sessions.
type Credentials interface {
	// Credential describes the credential of a request, or returns "" if it cannot be revoked.
	Credential(ctx context.Context) string
	// Revoked reports whether a result of Credential has since been revoked.
	Revoked(credential string) bool
}

// SetCredentials sets the source of renewers. Without one, every session keeps its TTL.
func (s *Keeper) SetCredentials(c Credentials) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.credentials = c
}

// SetRenewer makes the caller of ctx the renewer of a session. The caller must be authorized to use
// the session.
func (s *Keeper) SetRenewer(ctx context.Context, id uint64) error {
	s.mu.Lock()
	x := s.sessions[id]
	credentials := s.credentials
	needed := x != nil && credentials != nil && (x.fullTTL > s.member.TTL || x.renewer != "")
	s.mu.Unlock()
	if !needed {
		return nil
	}
	renewer := credentials.Credential(ctx)
	s.mu.Lock()
	if x.renewer != renewer && !x.expiring {
		x.renewer = renewer
		x.ttl = x.fullTTL
		x.renew(time.Now())
	}
	s.mu.Unlock()
	outdated := false
	s.member.Read(func(m *task.Machine) {
		stored, open := m.Session(id)
		outdated = open && stored.Renewer != renewer && m.FeatureLevel() >= task.LevelSessionRenewers
	})
	if !outdated {
		return nil
	}
	return s.propose(ctx, []task.Command{&task.RecordRenewer{Session: id, Renewer: renewer}})
}

// revokedRenewers returns, by session, the revoked renewers of the sessions that still have a long
// TTL.
func (s *Keeper) revokedRenewers() map[uint64]string {
	renewers := map[uint64]string{}
	s.mu.Lock()
	credentials := s.credentials
	for id, x := range s.sessions {
		if x.renewer != "" && x.ttl > s.member.TTL {
			renewers[id] = x.renewer
		}
	}
	s.mu.Unlock()
	maps.DeleteFunc(renewers, func(_ uint64, renewer string) bool { return credentials == nil || !credentials.Revoked(renewer) })
	return renewers
}

// shorten gives sessions the default TTL, counted from since, unless their renewer has changed. The
// caller must hold s.mu.
func (s *Keeper) shorten(revoked map[uint64]string, since time.Time) {
	for id, renewer := range revoked {
		x := s.sessions[id]
		if x == nil || x.renewer != renewer {
			continue
		}
		x.ttl = s.member.TTL
		if end := since.Add(x.ttl); end.Before(x.deadline) {
			x.deadline = end
		}
	}
}
