package access

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/rpc/fault"
)

const (
	// revocationCheckInterval is how often the credentials of open streams are checked.
	revocationCheckInterval = 200 * time.Millisecond
	// lastUseInterval is how often the leader stores the times at which tokens were last used. A
	// stored time is updated only if it is at least lastUseResolution older than the latest use.
	lastUseInterval   = time.Minute
	lastUseResolution = time.Hour
)

// streams tracks the open streams and long polls, and their callers.
type streams struct {
	mu   sync.Mutex // guards open
	next uint64
	open map[uint64]stream
}

type stream struct {
	caller *Principal
	end    context.CancelCauseFunc
}

// add registers a stream until the returned function is called.
func (s *streams) add(p *Principal, end context.CancelCauseFunc) (done func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil {
		s.open = map[uint64]stream{}
	}
	s.next++
	id := s.next
	s.open[id] = stream{p, end}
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
	for _, issuer := range g.cfg.Issuers {
		background.Go(func() { issuer.keepKeysCurrent(ctx) })
	}
	watch := time.NewTicker(revocationCheckInterval)
	note := time.NewTicker(lastUseInterval)
	defer watch.Stop()
	defer note.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-watch.C:
			g.endStreams()
		case <-note.C:
			if g.cfg.Node.Serving() {
				g.recordLastUse(ctx)
			}
		}
	}
}

func (g *Guard) endStreams() {
	var d *directory
	g.streams.endAll(func(p *Principal) error {
		if !p.revocable() {
			return nil
		}
		if d == nil { // read while the streams are locked, so that no caller is newer than the directory
			d = g.current()
		}
		switch {
		case !d.stillGrants(p, g.cfg.Now()):
			return errCredentialsChanged
		case g.stale():
			return errStale
		}
		return nil
	})
}

// revocable reports whether the caller's rights depend on a record.
func (p *Principal) revocable() bool { return p.TokenID != "" || len(p.holders) > 0 }

// keyWithdrawn reports whether a response of the issuer has lacked the key that signed the caller's
// OIDC token.
func (p *Principal) keyWithdrawn() bool { return p.signer != nil && p.signer.withdrawn.Load() }

// errKeysChanged ends a stream whose key was missing from a stale response of the issuer. Clients
// reconnect after it.
var errKeysChanged = fault.Unavailable("resolve_again", "the issuer's signing keys changed while the stream was open: retry it")

// stillGrants reports whether a revocable caller has the rights with which it was authenticated.
func (d *directory) stillGrants(p *Principal, now time.Time) bool {
	valid := func(p *Principal) bool {
		h := d.principals[p]
		return h != nil && h.valid(now)
	}
	if (len(p.holders) == 0 && !valid(p)) || slices.ContainsFunc(p.holders, func(h *holder) bool { return !valid(h.Principal) }) {
		return false
	}
	if p.keyWithdrawn() {
		return false
	}
	return p.expiresAt.IsZero() || now.Before(p.expiresAt)
}

// errGrantsChanged ends a long poll whose token is still valid. Clients retry it, whereas they give
// up on an authentication error.
var errGrantsChanged = fault.Unavailable("resolve_again", "the token's grants changed while the request waited: retry it")

// whileValid wraps the handler of a long poll, so that it ends like a stream when the caller's
// rights change. The rights are checked again before the response is returned, because it may
// contain data that was written since the last periodic check. Leases in a withheld response are
// recovered like those in a lost one.
func (g *Guard) whileValid(port Port, p *Principal, handler grpc.UnaryHandler) grpc.UnaryHandler {
	return func(ctx context.Context, req any) (any, error) {
		waiting, end := context.WithCancelCause(ctx)
		defer g.streams.add(p, end)() // waiting is not cancelled on return, because a handler may hold memory until the response is sent
		reply, err := handler(waiting, req)
		if g.current().stillGrants(p, g.cfg.Now()) {
			if err != nil && errors.Is(context.Cause(waiting), errStale) {
				return nil, errStale
			}
			return reply, err
		}
		if _, err := g.identify(ctx, port); err != nil {
			return nil, err
		}
		return nil, errGrantsChanged
	}
}

// recordLastUse stores the time of each token's last use, to within an hour.
func (g *Guard) recordLastUse(ctx context.Context) {
	seen := map[string]map[string]int64{} // by record and token
	for _, h := range g.current().holders {
		if used := h.used.Load(); used > 0 && used-h.recordedUse >= int64(lastUseResolution/time.Second) {
			if seen[h.record] == nil {
				seen[h.record] = map[string]int64{}
			}
			seen[h.record][h.TokenID] = used
		}
	}
	for name, tokens := range seen {
		err := Change(ctx, g.cfg.Node, name, func(r *Record) error {
			for i := range r.Tokens {
				if used := tokens[r.Tokens[i].ID]; used > 0 {
					r.Tokens[i].LastUsedAt = time.Unix(used, 0).UTC()
				}
			}
			return nil
		})
		if err != nil && !errors.Is(err, ErrNone) && ctx.Err() == nil {
			g.cfg.Logger.Debug("cannot record the last use of a token", "name", name, "error", err)
		}
	}
}
