package access

import (
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/metadata"
)

// oidcPrefix starts the name of a caller who has only group grants. Record names cannot contain a
// colon, so the names never collide.
const oidcPrefix = "oidc:"

// accessTokenHeader carries the issuer's access token along with the ID token of a sign-in, so that
// the leader can query UserInfo.
const accessTokenHeader = "rowlock-oidc-access-token"

// authenticateOIDC authenticates a token from an OIDC issuer.
func (g *Guard) authenticateOIDC(ctx context.Context, token string) (*Principal, error) {
	now := g.cfg.Now()
	issuer, url := g.cfg.Issuers.issuerOf(token)
	if issuer == nil {
		return nil, unauthenticated("the token's issuer %.200q is not configured with --oidc-issuer", url)
	}
	who, err := issuer.verify(ctx, token, now)
	if err != nil {
		return nil, err
	}
	var groupsErr error // reported only if the subject has no grant of its own
	found, err := g.find(ctx, func(d *directory) []*holder {
		if len(d.groups) > 0 && !who.hasGroups && groupsErr == nil {
			if access := metadata.ValueFromIncomingContext(ctx, accessTokenHeader); len(access) == 1 {
				who, groupsErr = issuer.fetchGroups(ctx, token, access[0], who)
			}
		}
		return d.match(g.cfg.Issuers, issuer, who, now)
	})
	switch {
	case err != nil:
		return nil, err
	case len(found) == 0 && groupsErr != nil:
		return nil, groupsErr
	case len(found) == 0:
		return nil, noGrant(g.cfg.Issuers, issuer, who)
	}
	name := found[0].record
	if found[0].oidc.subject == "" {
		name = oidcPrefix + g.cfg.Issuers.subjects(issuer, who.subject)[0]
	}
	p := combine(name, found)
	p.expiresAt = who.expiresAt
	p.signer = who.signer
	return p, nil
}

// match returns the unexpired grants of an identity: first that of its subject, then those of its
// groups.
func (d *directory) match(all Issuers, issuer *Issuer, who identity, now time.Time) (found []*holder) {
	for _, subject := range all.subjects(issuer, who.subject) {
		if h := d.subjects[subject]; h != nil {
			found = append(found, h)
			break
		}
	}
	for _, group := range who.groups {
		for _, name := range all.subjects(issuer, group) {
			found = append(found, d.groups[name]...)
		}
	}
	return slices.DeleteFunc(found, func(h *holder) bool { return !h.valid(now) })
}

// noGrant returns the error for a user without a grant. It includes the command that an admin must
// run.
func noGrant(all Issuers, issuer *Issuer, who identity) error {
	const maxListed = 10
	hint := ""
	if who.groupsOmitted {
		hint = " (the issuer left the groups out of the token, as Entra ID does above 200 groups)"
	} else if len(who.groups) > 0 {
		var names []string
		for _, group := range who.groups[:min(len(who.groups), maxListed)] {
			names = append(names, all.subjects(issuer, group)[0])
		}
		hint = ", or use --group with one of: " + strings.Join(names, ", ")
	}
	return unauthenticated("subject %q has no valid grant: an admin can run 'rowlock token create NAME --role ROLE --subject %s'%s",
		who.subject, all.subjects(issuer, who.subject)[0], hint)
}

// SubjectRecord returns the name of the record for an OIDC subject, written with or without its
// issuer, or "" if there is none.
func (g *Guard) SubjectRecord(subject string) string {
	names := []string{subject}
	if all := g.cfg.Issuers; len(all) > 0 {
		if short := strings.TrimPrefix(subject, all[0].URL+"#"); !strings.HasPrefix(short, "https://") {
			names = all.subjects(all[0], short)
		}
	}
	for _, name := range names {
		if h := g.current().subjects[name]; h != nil {
			return h.record
		}
	}
	return ""
}

// groupsIn reads a claim that is a string or a list of strings. Dots in the path separate nested
// objects, as in realm_access.roles, but may also be part of a key, as in kubernetes.io.namespace.
func groupsIn(claims map[string]any, path string) (groups []string, ok bool) {
	switch value := claims[path].(type) {
	case string:
		return []string{value}, true
	case []any:
		for _, element := range value {
			if group, ok := element.(string); ok {
				groups = append(groups, group)
			}
		}
		slices.Sort(groups)
		return slices.Compact(groups), true
	}
	for i, c := range path {
		if nested, isObject := claims[path[:i]].(map[string]any); c == '.' && isObject {
			if groups, ok := groupsIn(nested, path[i+1:]); ok {
				return groups, true
			}
		}
	}
	return nil, false
}
