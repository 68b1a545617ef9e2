package access

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// maxIssued is the number of tokens that IssuedBy lists.
const maxIssued = 1000

// AdminGroups returns the names of the OIDC group grants that make the caller an admin, separated
// by spaces. They count as creators of the tokens that the caller creates, because such a caller
// may have no name of its own to revoke.
func (p *Principal) AdminGroups() string {
	return strings.Join(p.sources(func(h *holder) bool { return h.oidc.group != "" && h.Somewhere(Administer) }), " ")
}

// IssuedBy lists the valid tokens and OIDC grants that a name has issued, and those that their
// names have issued in turn. It omits the name's own token with the ID except.
func (g *Guard) IssuedBy(name, except string) *pb.IssuedTokens {
	byCreator := g.current().byCreator(g.cfg.Now())
	out := &pb.IssuedTokens{}
	seen := map[*pb.IssuedToken]bool{}
	for creators := []string{name}; len(creators) > 0; creators = creators[1:] {
		for _, t := range byCreator[creators[0]] {
			if seen[t.IssuedToken] {
				continue
			}
			seen[t.IssuedToken] = true
			creators = append(creators, t.GetName())
			if t.valid && (except == "" || t.GetName() != name || t.GetId() != except) {
				out.Tokens = append(out.Tokens, t.IssuedToken)
			}
		}
		delete(byCreator, creators[0])
	}
	out.Total = uint32(len(out.Tokens))
	out.Tokens = out.Tokens[:min(len(out.Tokens), maxIssued)]
	return out
}

// issued is a record or token. One that gives no access is not listed, but may have issued others.
type issued struct {
	*pb.IssuedToken
	valid bool
}

// byCreator indexes the records and their tokens, except for sign-in sessions, which end with their
// grant.
func (d *directory) byCreator(now time.Time) map[string][]issued {
	index := map[string][]issued{}
	for _, name := range slices.Sorted(maps.Keys(d.records)) {
		r := d.records[name]
		grant := Secret{CreatedVia: r.CreatedVia, ExpiresAt: r.ExpiresAt}
		for _, s := range append([]Secret{grant}, r.Tokens...) {
			if s.Session {
				continue
			}
			t := &pb.IssuedToken{Name: name, Id: s.ID, CreatedBy: cmp.Or(s.CreatedBy, r.CreatedBy)}
			for _, creator := range append(strings.Fields(s.CreatedVia), t.GetCreatedBy()) {
				index[creator] = append(index[creator], issued{t, r.admits(s.ID) && !s.expired(now)})
			}
		}
	}
	return index
}
