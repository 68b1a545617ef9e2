package access

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/rowlock/rowlock/task"
)

// directory indexes the token records at one revision. It is immutable once it has been published.
type directory struct {
	revision uint64
	holders  map[holderKey]*holder
	tokens   map[Hash][]*holder // a session has a holder in each record that admitted its user
	subjects map[string]*holder
	groups   map[string][]*holder

	records    map[string]*Record
	principals map[*Principal]*holder
	teams      *task.Teams
	newest     []Secret // the newest token of each record or, without one, the times of its OIDC grant
}

// holderKey identifies a holder across revisions. The hash is zero for the OIDC subject or group of
// a record.
type holderKey struct {
	record string
	hash   Hash
}

// holder is one way to obtain the grants of a record: a token, a session, or an OIDC subject or
// group.
type holder struct {
	*Principal
	record      string
	oidc        oidcBinding
	user        string // see Secret.User
	parts       int    // see Secret.Parts
	perSecond   float64
	expiresAt   time.Time    // zero means never
	used        atomic.Int64 // Unix time of the last use, to the minute
	recordedUse int64        // Unix time of the last use that is stored in the record
}

// oidcBinding is the OIDC subject or group of a record.
type oidcBinding struct{ subject, group string }

func (h *holder) valid(now time.Time) bool { return h.expiresAt.IsZero() || now.Before(h.expiresAt) }

// bootstrap is the principal of the tokens in the server's own file.
var bootstrap = adminPrincipal("bootstrap")

// authenticateToken authenticates a token.
func (g *Guard) authenticateToken(ctx context.Context, token string, need freshness) (*Principal, error) {
	hash := HashOf(token)
	if slices.Contains(g.cfg.Bootstrap.Hashes, hash) {
		return bootstrap, nil
	}
	if need == recent && g.stale() {
		if err := g.synchronize(ctx); err != nil {
			return nil, err
		}
	}
	if len(g.cfg.Issuers) > 0 && isJWT(token) {
		return g.authenticateOIDC(ctx, token)
	}
	found, err := g.find(ctx, func(d *directory) []*holder { return d.token(hash) })
	if err != nil {
		return nil, err
	}
	if len(found) == 0 {
		return nil, unauthenticated("unknown token: it was revoked, has expired, or belongs to another cluster (refused by server %s)", g.cfg.NodeID)
	}
	now := g.cfg.Now()
	for _, h := range found {
		if !h.valid(now) {
			return nil, unauthenticated("token %s of %s expired at %s", h.TokenID, h.Name, h.expiresAt.UTC().Format(time.RFC3339))
		}
		if minute := now.Unix() / 60 * 60; h.used.Load() != minute {
			h.used.Store(minute)
		}
	}
	if found[0].parts == 0 {
		return found[0].Principal, nil
	}
	return combine(found[0].user, found), nil
}

// token returns the holders of a token, or nil if it is unknown or is a session that has been
// removed from one of its records.
func (d *directory) token(hash Hash) []*holder {
	found := d.tokens[hash]
	if len(found) == 0 || len(found) < found[0].parts {
		return nil
	}
	return found
}

// find looks up holders. After a miss, a follower catches up and tries again, because the record
// may have just been created.
func (g *Guard) find(ctx context.Context, lookup func(*directory) []*holder) ([]*holder, error) {
	found := lookup(g.current())
	if len(found) > 0 || g.cfg.Node.Serving() {
		return found, nil
	}
	if err := g.synchronize(ctx); err != nil {
		return nil, err
	}
	return lookup(g.current()), nil
}

// maxRecords exceeds the number of documents that the state can hold.
const maxRecords = 1 << 20

// current returns the directory, and rebuilds it if the token records have changed.
func (g *Guard) current() *directory {
	revision := uint64(0)
	g.cfg.Node.Machine(func(m *task.Machine) { revision = m.DocumentsRevision(task.SpaceToken) })
	if known := g.cached.Load(); known != nil && known.revision == revision {
		return known
	}
	return g.rebuild()
}

func (g *Guard) rebuild() *directory {
	g.rebuilding.Lock()
	defer g.rebuilding.Unlock()
	known := g.cached.Load()
	next := &directory{
		holders: map[holderKey]*holder{}, tokens: map[Hash][]*holder{}, subjects: map[string]*holder{}, groups: map[string][]*holder{},
		principals: map[*Principal]*holder{}, records: map[string]*Record{},
	}
	var records []task.Document
	g.cfg.Node.Machine(func(m *task.Machine) {
		next.revision = m.DocumentsRevision(task.SpaceToken)
		records = m.Documents(task.SpaceToken, "", maxRecords)
	})
	if known != nil && known.revision == next.revision {
		return known
	}
	for _, d := range records {
		r, err := Parse(d)
		if err != nil { // damaged, or written by a newer version
			g.cfg.Logger.Error("cannot read a token record; its tokens are rejected", "name", d.Name, "error", err)
			continue
		}
		next.add(&r, cmp.Or(known, next))
	}
	next.teams = teamsOf(next.holders)
	g.cached.Store(next)
	return next
}

// add indexes a record. An unchanged holder keeps its principal from the previous directory, so
// that its streams continue.
func (d *directory) add(r *Record, previous *directory) {
	d.records[r.Name] = r
	enter := func(s Secret) *holder {
		key := holderKey{r.Name, s.Hash}
		h := newHolder(r, s)
		if old := previous.holders[key]; old != nil {
			h.used.Store(old.used.Load())
			if old.TokenID == h.TokenID && old.oidc == h.oidc && old.perSecond == h.perSecond && equalGrants(old.Grants, h.Grants) {
				h.Principal = old.Principal
			}
		}
		d.holders[key] = h
		d.principals[h.Principal] = h
		return h
	}
	if r.Subject != "" {
		d.subjects[r.Subject] = enter(Secret{})
	} else if r.Group != "" {
		d.groups[r.Group] = append(d.groups[r.Group], enter(Secret{}))
	}
	newest := Secret{CreatedAt: r.CreatedAt, ExpiresAt: r.ExpiresAt}
	for _, s := range r.Tokens {
		if !s.Session {
			newest = s
		}
		if s.Parts == 0 {
			delete(d.tokens, s.Hash) // only sessions span records
		}
		d.tokens[s.Hash] = append(d.tokens[s.Hash], enter(s))
	}
	d.newest = append(d.newest, newest)
}

// Expiring returns the number of names whose newest token expires within 14 days and is in the last
// quarter of its lifetime. The second condition excludes short-lived tokens that are rotated on
// time.
func (g *Guard) Expiring() (n int) {
	now := g.cfg.Now()
	for _, s := range g.current().newest {
		if left := s.ExpiresAt.Sub(now); left > 0 && left < min(14*24*time.Hour, s.ExpiresAt.Sub(s.CreatedAt)/4) {
			n++
		}
	}
	return n
}

func newHolder(r *Record, s Secret) *holder {
	h := &holder{
		Principal: newPrincipal(r.Name, s.ID, r.Grants), record: r.Name, oidc: oidcBinding{r.Subject, r.Group},
		user: s.User, parts: s.Parts,
		perSecond: r.Rate, expiresAt: earlier(s.ExpiresAt, r.ExpiresAt), recordedUse: s.LastUsedAt.Unix(),
	}
	if r.Rate > 0 {
		h.rate = rate.NewLimiter(rate.Limit(r.Rate), max(1, int(r.Rate)))
	}
	return h
}

// combine returns a principal with the grants of all holders and the lowest of their rate limits.
func combine(name string, holders []*holder) *Principal {
	if len(holders) == 1 {
		p := *holders[0].Principal
		p.Name = name
		p.holders = holders
		return &p
	}
	var grants []Grant
	var limiter *rate.Limiter
	for _, h := range holders {
		grants = append(grants, h.Grants...)
		if h.rate != nil && (limiter == nil || h.rate.Limit() < limiter.Limit()) {
			limiter = h.rate
		}
	}
	p := newPrincipal(name, holders[0].TokenID, grants)
	p.holders = holders
	p.rate = limiter
	return p
}

// errCredentialsChanged closes the stream of a caller whose credentials have changed. The client
// reconnects and is authenticated again.
var errCredentialsChanged = unauthenticated("the token was revoked, has expired, or its grants have changed")
