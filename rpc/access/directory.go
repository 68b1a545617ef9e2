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

// The directory is a member's in-memory index of the token records (record.go), in which the tokens
// of requests are looked up. A record is the replicated entry that stores a name's grants and
// tokens. A grant gives a role on some queues. The directory is rebuilt when a lookup finds that
// the records have changed.
//
// The entries of the directory are holders. A record has one holder for each token or sign-in
// session, and one for its OIDC subject or group. Each holder has a Principal with the record's
// grants.
//
// Invariant: a holder keeps the same *Principal across rebuilds for as long as its rights are
// unchanged. live.go relies on this: a stream ends when its principal has left the directory.

// directory indexes the token records at one revision. It is immutable once it has been published.
type directory struct {
	revision uint64 // of the documents in task.SpaceToken

	holders    map[holderKey]*holder
	tokens     map[Hash][]*holder   // a session has a holder in each record that admitted its user
	subjects   map[string]*holder   // by OIDC subject
	groups     map[string][]*holder // by OIDC group
	principals map[*Principal]*holder

	records map[string]*Record // by name
	teams   *task.Teams        // the holders' teams, each a list of queue names and patterns
	// newest has the newest token of each record or, for a record without one, the times of its
	// OIDC grant.
	newest []Secret
}

func newDirectory() *directory {
	return &directory{
		holders:    map[holderKey]*holder{},
		tokens:     map[Hash][]*holder{},
		subjects:   map[string]*holder{},
		groups:     map[string][]*holder{},
		principals: map[*Principal]*holder{},
		records:    map[string]*Record{},
	}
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
	record    string // the name of the record
	oidc      oidcBinding
	user      string    // the user's name, for a session that uses group grants
	parts     int       // the number of records that store such a session; otherwise 0
	perSecond float64   // the rate limit in requests per second; 0 means no limit
	expiresAt time.Time // zero means never

	used        atomic.Int64 // Unix time of the last use at this member
	recordedUse int64        // Unix time of the last use that is stored in the record
}

// oidcBinding is the OIDC subject or group of a record.
type oidcBinding struct{ subject, group string }

// valid reports whether the holder has not expired.
func (h *holder) valid(now time.Time) bool {
	return h.expiresAt.IsZero() || now.Before(h.expiresAt)
}

// sameRights reports whether h can use the principal of old, which is its previous revision.
func (h *holder) sameRights(old *holder) bool {
	return old.TokenID == h.TokenID &&
		old.oidc == h.oidc &&
		old.perSecond == h.perSecond &&
		equalGrants(old.Grants, h.Grants)
}

// bootstrap is the principal of the bootstrap tokens, which are in a file on the server rather than
// in a record, and have full access.
var bootstrap = adminPrincipal("bootstrap")

// authenticateToken returns the caller who presents a bootstrap token, an OIDC token, or a token of
// a record.
func (g *Guard) authenticateToken(
	ctx context.Context, token string, need freshness,
) (*Principal, error) {
	hash := HashOf(token)
	if slices.Contains(g.cfg.Bootstrap.Hashes, hash) {
		return bootstrap, nil
	}

	// All other tokens depend on the records, in which this member may have missed a revocation.
	if need == recent && g.stale() {
		if err := g.synchronize(ctx); err != nil {
			return nil, err
		}
	}
	if len(g.cfg.Issuers) > 0 && isJWT(token) {
		return g.authenticateOIDC(ctx, token)
	}
	return g.authenticateStored(ctx, hash)
}

// authenticateStored returns the caller who presents a token or session that is stored in a record.
func (g *Guard) authenticateStored(ctx context.Context, hash Hash) (*Principal, error) {
	holders, err := g.find(ctx, func(d *directory) []*holder { return d.token(hash) })
	if err != nil {
		return nil, err
	}
	if len(holders) == 0 {
		return nil, unauthenticated(
			"unknown token: it was revoked, has expired, or belongs to another cluster (refused by server %s)",
			g.cfg.NodeID)
	}

	now := g.cfg.Now()
	for _, h := range holders {
		if !h.valid(now) {
			return nil, unauthenticated("token %s of %s expired at %s",
				h.TokenID, h.Name, h.expiresAt.UTC().Format(time.RFC3339))
		}
		h.noteUse(now)
	}

	first := holders[0]
	usesGroupGrants := first.parts != 0 // only a session can
	if !usesGroupGrants {
		return first.Principal, nil
	}
	return combine(first.user, holders), nil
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
	g.cfg.Node.Inspect(func(state task.View) { revision = state.DocumentsRevision(task.SpaceToken) })
	if known := g.cached.Load(); known != nil && known.revision == revision {
		return known
	}
	return g.rebuild()
}

// rebuild indexes the current records, and publishes the new directory.
func (g *Guard) rebuild() *directory {
	g.rebuilding.Lock()
	defer g.rebuilding.Unlock()

	known := g.cached.Load()
	next := newDirectory()
	var documents []task.Document
	g.cfg.Node.Inspect(func(state task.View) {
		next.revision = state.DocumentsRevision(task.SpaceToken)
		documents = state.Documents(task.SpaceToken, "", maxRecords)
	})
	if known != nil && known.revision == next.revision {
		return known // another request rebuilt it while this one waited for the lock
	}

	previous := cmp.Or(known, next) // the first directory has no predecessor
	for _, document := range documents {
		record, err := Parse(document)
		if err != nil { // damaged, or written by a newer version
			g.cfg.Logger.Error("cannot read a token record; its tokens are rejected",
				"name", document.Name, "error", err)
			continue
		}
		next.add(&record, previous)
	}
	next.teams = teamsOf(next.holders)

	g.cached.Store(next)
	return next
}

// add indexes a record and its holders.
func (d *directory) add(record *Record, previous *directory) {
	d.records[record.Name] = record

	switch {
	case record.Subject != "":
		d.subjects[record.Subject] = d.addHolder(record, Secret{}, previous)
	case record.Group != "":
		added := d.addHolder(record, Secret{}, previous)
		d.groups[record.Group] = append(d.groups[record.Group], added)
	}

	newest := Secret{CreatedAt: record.CreatedAt, ExpiresAt: record.ExpiresAt}
	for _, token := range record.Tokens {
		if !token.Session {
			newest = token
		}
		if token.Parts == 0 {
			delete(d.tokens, token.Hash) // only sessions span records
		}
		added := d.addHolder(record, token, previous)
		d.tokens[token.Hash] = append(d.tokens[token.Hash], added)
	}
	d.newest = append(d.newest, newest)
}

// addHolder creates the holder of a token or, for the zero Secret, of the record's OIDC subject or
// group. An unchanged holder keeps its principal from the previous directory, so that its streams
// continue.
func (d *directory) addHolder(record *Record, token Secret, previous *directory) *holder {
	key := holderKey{record: record.Name, hash: token.Hash}
	added := newHolder(record, token)
	if old := previous.holders[key]; old != nil {
		added.used.Store(old.used.Load())
		if added.sameRights(old) {
			added.Principal = old.Principal
		}
	}

	d.holders[key] = added
	d.principals[added.Principal] = added
	return added
}

// Expiring returns the number of names whose newest token expires within 14 days and is in the last
// quarter of its lifetime. The second condition excludes short-lived tokens that are rotated on
// time.
func (g *Guard) Expiring() (n int) {
	const warningPeriod = 14 * 24 * time.Hour

	now := g.cfg.Now()
	for _, token := range g.current().newest {
		left := token.ExpiresAt.Sub(now)
		lifetime := token.ExpiresAt.Sub(token.CreatedAt)
		if left > 0 && left < min(warningPeriod, lifetime/4) {
			n++
		}
	}
	return n
}

func newHolder(record *Record, token Secret) *holder {
	h := &holder{
		Principal:   newPrincipal(record.Name, token.ID, record.Grants),
		record:      record.Name,
		oidc:        oidcBinding{subject: record.Subject, group: record.Group},
		user:        token.User,
		parts:       token.Parts,
		perSecond:   record.Rate,
		expiresAt:   earlier(token.ExpiresAt, record.ExpiresAt),
		recordedUse: token.LastUsedAt.Unix(),
	}
	if record.Rate > 0 {
		burst := max(1, int(record.Rate))
		h.rate = rate.NewLimiter(rate.Limit(record.Rate), burst)
	}
	return h
}

// combine returns a principal with the grants of all holders and the lowest of their rate limits.
func combine(name string, holders []*holder) *Principal {
	if len(holders) == 1 {
		renamed := *holders[0].Principal
		renamed.Name = name
		renamed.holders = holders
		return &renamed
	}

	var grants []Grant
	var lowest *rate.Limiter
	for _, h := range holders {
		grants = append(grants, h.Grants...)
		if h.rate == nil {
			continue
		}
		if lowest == nil || h.rate.Limit() < lowest.Limit() {
			lowest = h.rate
		}
	}

	combined := newPrincipal(name, holders[0].TokenID, grants)
	combined.holders = holders
	combined.rate = lowest
	return combined
}

// errCredentialsChanged closes the stream of a caller whose credentials have changed. The client
// reconnects and is authenticated again.
var errCredentialsChanged = unauthenticated(
	"the token was revoked, has expired, or its grants have changed")
