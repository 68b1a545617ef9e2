package access

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// This file finds the credentials that a name has issued, so that an admin who revokes the name can
// see what access may be left behind. A name is the identity under which a record stores grants and
// tokens.
//
// A credential is a token or an OIDC grant (a record with a subject or group). Its creators are the
// caller who created it (CreatedBy), and the group grants that made that caller an admin
// (CreatedVia). A credential belongs to a name, which may have created further credentials, so
// IssuedBy follows the creators transitively.

// maxIssued is the most credentials that IssuedBy lists. Its total also counts the rest.
const maxIssued = 1000

// AdminGroups returns the names of the OIDC group grants that make the caller an admin, separated
// by spaces. They count as creators of the tokens that the caller creates, because such a caller
// may have no name of its own to revoke.
func (p *Principal) AdminGroups() string {
	groups := p.sources(func(h *holder) bool {
		return h.oidc.group != "" && h.Somewhere(Administer)
	})
	return strings.Join(groups, " ")
}

// IssuedBy lists the valid tokens and OIDC grants that a name has issued, and those that their
// names have issued in turn. It omits the name's own token with the ID except.
func (g *Guard) IssuedBy(name, except string) *pb.IssuedTokens {
	index := g.current().byCreator(g.cfg.Now())

	var tokens []*pb.IssuedToken
	for _, credential := range index.descendants(name) {
		omitted := except != "" && credential.GetName() == name && credential.GetId() == except
		if credential.valid && !omitted {
			tokens = append(tokens, credential.IssuedToken)
		}
	}

	return &pb.IssuedTokens{
		Tokens: tokens[:min(len(tokens), maxIssued)],
		Total:  uint32(len(tokens)),
	}
}

// issued is a record or one of its tokens. A record has the empty ID.
type issued struct {
	*pb.IssuedToken
	// valid is set if the credential gives access. An invalid credential is never listed, but the
	// search still visits its name, which may have issued other credentials.
	valid bool
}

// creatorIndex has the credentials that each name has issued directly. A credential with several
// creators appears under each of them, with the same IssuedToken pointer.
type creatorIndex map[string][]issued

// descendants returns what a name has issued directly or indirectly, in breadth-first order and
// without duplicates. It deletes the visited names from the index, which cannot be used again.
func (index creatorIndex) descendants(name string) []issued {
	var found []issued
	seen := map[*pb.IssuedToken]bool{}
	creators := []string{name} // the names that remain to be visited
	for len(creators) > 0 {
		creator := creators[0]
		creators = creators[1:]

		for _, credential := range index[creator] {
			if seen[credential.IssuedToken] {
				continue
			}
			seen[credential.IssuedToken] = true
			found = append(found, credential)
			creators = append(creators, credential.GetName())
		}
		delete(index, creator) // a name is queued once for each of its credentials
	}
	return found
}

// byCreator indexes the records and their tokens, except for sign-in sessions, which end with their
// grant.
func (d *directory) byCreator(now time.Time) creatorIndex {
	index := creatorIndex{}
	for _, name := range slices.Sorted(maps.Keys(d.records)) {
		record := d.records[name]

		// The record itself is indexed like a token without an ID.
		index.add(record, Secret{CreatedVia: record.CreatedVia, ExpiresAt: record.ExpiresAt}, now)
		for _, token := range record.Tokens {
			if !token.Session {
				index.add(record, token, now)
			}
		}
	}
	return index
}

// add lists a token of a record under each of its creators.
func (index creatorIndex) add(record *Record, token Secret, now time.Time) {
	createdBy := cmp.Or(token.CreatedBy, record.CreatedBy)
	credential := issued{
		IssuedToken: &pb.IssuedToken{Name: record.Name, Id: token.ID, CreatedBy: createdBy},
		valid:       record.admits(token.ID) && !token.expired(now),
	}

	for group := range strings.FieldsSeq(token.CreatedVia) {
		index[group] = append(index[group], credential)
	}
	index[createdBy] = append(index[createdBy], credential)
}
