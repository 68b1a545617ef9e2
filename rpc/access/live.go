package access

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/rpc/fault"
)

// A request is authenticated when it arrives, but a stream or a long poll (a unary request that
// waits) can stay open after its token was revoked or its grants were changed. The guard therefore
// registers each one, and Run regularly ends those whose callers no longer have the same rights.
//
// Run also does the guard's other background work, such as storing when tokens were last used.

// revocationCheckInterval is how often the credentials of open streams are checked.
const revocationCheckInterval = 200 * time.Millisecond

// streams tracks the open streams and long polls, and their callers.
type streams struct {
	mu   sync.Mutex // guards next and open
	next uint64     // the last key that was assigned in open
	open map[uint64]stream
}

// stream is an open stream or long poll.
type stream struct {
	caller *Principal
	end    context.CancelCauseFunc
}

// add registers a stream until the returned function is called.
func (s *streams) add(caller *Principal, end context.CancelCauseFunc) (unregister func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil {
		s.open = map[uint64]stream{}
	}
	s.next++
	id := s.next
	s.open[id] = stream{caller: caller, end: end}

	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.open, id)
	}
}

// endAll ends the streams for whose callers check returns an error.
func (s *streams) endAll(check func(*Principal) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, stream := range s.open {
		if err := check(stream.caller); err != nil {
			stream.end(err)
		}
	}
}

// Run ends the streams of revoked and expired tokens, refreshes the keys of OIDC issuers, and
// stores when tokens were last used, until ctx is done.
func (g *Guard) Run(ctx context.Context) {
	if !g.On() {
		return
	}

	var background sync.WaitGroup
	defer background.Wait()
	background.Go(func() { g.keepSynchronized(ctx) })
	if g.On() {
		background.Go(func() { g.keepLastUses(ctx) })
	}
	for _, issuer := range g.cfg.Issuers {
		background.Go(func() { issuer.keepKeysCurrent(ctx) })
	}

	revocationCheck := time.NewTicker(revocationCheckInterval)
	defer revocationCheck.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-revocationCheck.C:
			g.endStreams()
		}
	}
}

// endStreams ends the streams whose callers have lost the rights with which they were opened. If
// this member may have missed a revocation, it ends all streams that could be revoked.
func (g *Guard) endStreams() {
	var current *directory
	g.streams.endAll(func(caller *Principal) error {
		if !caller.revocable() {
			return nil
		}

		// The directory is this member's index of the records. A caller that was authenticated with
		// a later directory would look revoked in an earlier one. The directory is therefore read
		// while the streams are locked, when no caller can be added.
		if current == nil {
			current = g.current()
		}
		switch {
		case !current.stillGrants(caller, g.cfg.Now()):
			return errCredentialsChanged
		case g.stale():
			return errStale
		}
		current.noteStream(caller, g.cfg.Now())
		return nil
	})
}

// revocable reports whether the caller's rights depend on a record, the replicated entry that
// stores a name's grants and tokens.
func (p *Principal) revocable() bool { return p.TokenID != "" || len(p.holders) > 0 }

// keyWithdrawn reports whether a response of the issuer has lacked the key that signed the caller's
// OIDC token.
func (p *Principal) keyWithdrawn() bool { return p.signer != nil && p.signer.withdrawn.Load() }

// errKeysChanged ends a stream whose key was missing from a stale response of the issuer. Clients
// reconnect after it.
var errKeysChanged = fault.Unavailable("resolve_again",
	"the issuer's signing keys changed while the stream was open: retry it")

// stillGrants reports whether a revocable caller has the rights with which it was authenticated.
func (d *directory) stillGrants(caller *Principal, now time.Time) bool {
	// A holder is an entry of the directory: a token, a session, or an OIDC subject or group. The
	// caller is either the principal of one holder, or combine built it from caller.holders, all of
	// which must still be valid.
	if len(caller.holders) == 0 && !d.hasValid(caller, now) {
		return false
	}
	for _, source := range caller.holders {
		if !d.hasValid(source.Principal, now) {
			return false
		}
	}

	// An OIDC token also depends on its signing key and its own expiry.
	if caller.keyWithdrawn() {
		return false
	}
	return caller.expiresAt.IsZero() || now.Before(caller.expiresAt)
}

// hasValid reports whether a principal belongs to an unexpired holder in the directory.
func (d *directory) hasValid(p *Principal, now time.Time) bool {
	h := d.principals[p]
	return h != nil && h.valid(now)
}

// errGrantsChanged ends a long poll whose token is still valid. Clients retry it, whereas they give
// up on an authentication error.
var errGrantsChanged = fault.Unavailable("resolve_again",
	"the token's grants changed while the request waited: retry it")

// whileValid wraps the handler of a long poll, so that it ends like a stream when the caller's
// rights change. The rights are checked again before the response is returned, because it may
// contain data that was written since the last periodic check. If the withheld response carried
// leases, they are recovered as if the network had lost the response.
func (g *Guard) whileValid(
	port Port, caller *Principal, handler grpc.UnaryHandler,
) grpc.UnaryHandler {
	return func(ctx context.Context, req any) (any, error) {
		// waiting is not cancelled on return, because a handler may hold memory until the response
		// is sent.
		waiting, end := context.WithCancelCause(ctx)
		unregister := g.streams.add(caller, end)
		defer unregister()

		reply, err := handler(waiting, req)

		if !g.current().stillGrants(caller, g.cfg.Now()) {
			if _, err := g.identify(ctx, port); err != nil {
				return nil, err
			}
			return nil, errGrantsChanged
		}
		if err != nil && errors.Is(context.Cause(waiting), errStale) {
			return nil, errStale
		}
		return reply, err
	}
}
