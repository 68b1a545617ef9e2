package access

import (
	"context"
	"crypto/rand"
	"slices"
	"strings"
)

// A credential is what a worker session remembers of its caller: the token's ID, then NAME:EPOCH
// for each record that lets the caller work, separated by spaces. The ID is empty for an OIDC
// token. Credentials are stored in the state.

// maxSources is how many of a caller's records a credential or AdminGroups names. Only a user in
// many OIDC groups has more.
const maxSources = 12

// NewEpoch must be called when a record is created, and when any of its tokens is revoked. A token
// that leaves its record within one epoch has merely expired. The difference matters because a
// routine rotation must not interrupt a long task.
func (r *Record) NewEpoch() { r.Epoch = rand.Text()[:8] }

// admits reports whether the record has the token with the given ID or, if id is empty, an OIDC
// grant.
func (r *Record) admits(id string) bool {
	if id == "" {
		return r.Subject != "" || r.Group != ""
	}
	return slices.ContainsFunc(r.Tokens, func(s Secret) bool { return s.ID == id })
}

// Credential describes the credential of an authenticated request, or returns "" if it cannot be
// revoked.
func (g *Guard) Credential(ctx context.Context) string {
	p := From(ctx)
	if p == nil || !p.revocable() {
		return ""
	}
	names := []string{p.Name}
	if len(p.holders) > 0 {
		names = p.sources(func(h *holder) bool { return h.Somewhere(Work) })
	}
	d := g.current()
	for i, name := range names {
		epoch := "-" // matches no record, because the token has been revoked since the request was authenticated
		if r := d.records[name]; r != nil && r.admits(p.TokenID) {
			epoch = r.Epoch
		}
		names[i] += ":" + epoch
	}
	return p.TokenID + " " + strings.Join(names, " ")
}

// Revoked reports whether a result of Credential has since been revoked in any of its records.
func (g *Guard) Revoked(credential string) bool {
	id, sources, _ := strings.Cut(credential, " ")
	d := g.current()
	for source := range strings.FieldsSeq(sources) {
		name, epoch, _ := strings.Cut(source, ":")
		if r := d.records[name]; r == nil || (r.Epoch != epoch && !r.admits(id)) {
			return true
		}
	}
	return false
}

// sources returns the names of the records of the caller's matching holders.
func (p *Principal) sources(match func(*holder) bool) (names []string) {
	for _, h := range p.holders {
		if match(h) && len(names) < maxSources {
			names = append(names, h.record)
		}
	}
	return names
}
