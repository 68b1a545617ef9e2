package work

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/rowlock/rowlock/internal/base/inprocess"
	"github.com/rowlock/rowlock/internal/base/unixsocket"
	"github.com/rowlock/rowlock/raftfsm/session"
	"github.com/rowlock/rowlock/task"
)

// unconfirmedTTLs is how many TTLs a lease lasts in a session that makes requests but sends no
// heartbeats.
const unconfirmedTTLs = 10

// renew renews a session for a request other than a heartbeat. It fails only if the session is
// about to expire: unlike a heartbeat, the response promises no time to the worker, so the request
// is served without the leader lease.
func (s *Service) renew(id uint64) error {
	if errors.Is(s.node.Sessions().Renew(id), session.ErrUnknown) {
		return task.UnknownSession
	}
	return nil
}

// HolderOf returns the session that holds a lease, or 0. Pass it to RenewAs once the request that
// names the lease has been authorized.
func (s *Service) HolderOf(l task.LeaseRef) (id uint64) {
	s.node.Inspect(func(state task.View) {
		if holder, token, ok := state.LeaseOf(l.ID); ok && token == l.Token {
			id = holder
		}
	})
	return id
}

// Renew renews the session that HolderOf returned, if any.
func (s *Service) Renew(id uint64) {
	if id != 0 {
		_ = s.renew(id) // the request has its own result
	}
}

// RenewAs is like Renew, and also records the caller of ctx as the session's renewer.
func (s *Service) RenewAs(ctx context.Context, id uint64) {
	_ = s.node.Sessions().SetRenewer(ctx, id) // the session's next request tries again
	s.Renew(id)
}

// renewPollingSession returns the session of a request that may lease tasks, and renews it. Only a
// heartbeat reveals a lease whose response was lost, so a session without heartbeats could hold
// one forever. The old leases of such a session are therefore ended here.
func (s *Service) renewPollingSession(ctx context.Context, id uint64) (task.Session, error) {
	found, err := s.session(ctx, id)
	if err == nil {
		err = s.renew(id)
	}
	if err == nil {
		err = s.node.Sessions().EndOverdue(ctx, id)
	}
	if err != nil {
		return found, err
	}
	ttl := s.node.Sessions().TTLOf(&found)
	now := s.now()
	u := s.unlistedOf(id)
	if u.withoutList(now, ttl) {
		var ours []task.LeaseRef
		s.node.Inspect(func(state task.View) { ours = state.SessionLeases(id) })
		s.endUnlistedLeases(id, u.expireAfter(ours, now, unconfirmedTTLs*ttl))
	}
	return found, nil
}

// withoutList reports whether ttl has passed since the session's leases were last examined.
func (u *unlisted) withoutList(now time.Time, ttl time.Duration) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.checkedAt.IsZero() || u.checkedAt.After(now) {
		u.checkedAt = now
	}
	return now.Sub(u.checkedAt) >= ttl
}

// fromHost reports whether a request comes from the process that embeds this server.
func fromHost(ctx context.Context) bool {
	p, ok := peer.FromContext(ctx)
	return ok && p.Addr.String() == inprocess.Addr
}

// fromJoined reports whether a request comes from a process that has joined this embedded server.
func fromJoined(ctx context.Context) bool {
	p, ok := peer.FromContext(ctx)
	return ok && p.Addr.Network() == unixsocket.Network && len(metadata.ValueFromIncomingContext(ctx, unixsocket.JoinedHeader)) > 0
}
