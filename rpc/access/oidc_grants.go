package access

import (
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/rowlock/rowlock/internal/base/advice"
)

// An OIDC token proves an identity, which is a subject and its groups (issuer.go), but it carries
// no rights. The rights come from OIDC grants: stored records that give roles to a subject or a
// group. A caller gets the combined rights of the grant for its subject and of all grants for its
// groups.

// oidcPrefix starts the name of a caller who has only group grants. Record names cannot contain a
// colon, so the names never collide.
const oidcPrefix = "oidc:"

// accessTokenHeader carries the issuer's access token along with the ID token of a sign-in, so that
// the leader can query UserInfo.
const accessTokenHeader = "rowlock-oidc-access-token"

// authenticateOIDC returns the caller who presents a token from an OIDC issuer.
func (g *Guard) authenticateOIDC(ctx context.Context, token string) (*Principal, error) {
	now := g.cfg.Now()
	issuer, url := g.cfg.Issuers.issuerOf(token)
	if issuer == nil {
		return nil, unauthenticated(
			"the token's issuer %.200q is not configured with --oidc-issuer", url)
	}
	who, err := issuer.verify(ctx, token, now)
	if err != nil {
		return nil, err
	}

	// Groups that are not in the token are fetched only if there are group grants to match. find
	// may repeat the lookup, but a failed fetch is not repeated.
	var groupsErr error // reported only if the subject has no grant of its own
	grants, err := g.find(ctx, func(d *directory) []*holder {
		needsGroups := len(d.groups) > 0 && !who.hasGroups
		if needsGroups && groupsErr == nil {
			accessTokens := metadata.ValueFromIncomingContext(ctx, accessTokenHeader)
			if len(accessTokens) == 1 {
				who, groupsErr = issuer.fetchGroups(ctx, token, accessTokens[0], who)
			}
		}
		return d.match(g.cfg.Issuers, issuer, who, now)
	})
	switch {
	case err != nil:
		return nil, err
	case len(grants) == 0 && groupsErr != nil:
		return nil, groupsErr
	case len(grants) == 0:
		return nil, noGrant(g.cfg.Issuers, issuer, who)
	}

	// The grant of the subject, if there is one, comes first, and the caller gets its name.
	name := grants[0].record
	onlyGroupGrants := grants[0].oidc.subject == ""
	if onlyGroupGrants {
		name = oidcPrefix + g.cfg.Issuers.subjects(issuer, who.subject)[0]
	}
	caller := combine(name, grants)
	caller.expiresAt = who.expiresAt
	caller.signer = who.signer
	return caller, nil
}

// match returns the unexpired grants of an identity: first that of its subject, then those of its
// groups. A record can refer to a subject or group with or without the issuer's URL, and
// all.subjects returns the possible spellings.
func (d *directory) match(all Issuers, issuer *Issuer, who identity, now time.Time) []*holder {
	var found []*holder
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
	subject := all.subjects(issuer, who.subject)[0]
	command := "rowlock token create NAME --role ROLE --subject " + advice.ShellWord(subject)
	return unauthenticated("subject %q has no valid grant; an admin can run: %s%s", who.subject, command, groupsHint(all, issuer, who))
}

// groupsHint returns the end of the message of noGrant, which says what is known about the user's
// groups.
func groupsHint(all Issuers, issuer *Issuer, who identity) string {
	if who.groupsOmitted {
		return "; the issuer left the groups out of the token, as Entra ID does above 200 groups"
	}
	if len(who.groups) == 0 {
		return ""
	}

	const maxListed = 10
	var names []string
	for _, group := range who.groups[:min(len(who.groups), maxListed)] {
		names = append(names, advice.ShellWord(all.subjects(issuer, group)[0]))
	}
	return "; or use --group with one of: " + strings.Join(names, ", ")
}

// SubjectRecord returns the name of the record for an OIDC subject, written with or without its
// issuer, or "" if there is none.
func (g *Guard) SubjectRecord(subject string) string {
	// A subject of the first issuer may be stored with or without the issuer's URL.
	names := []string{subject}
	if all := g.cfg.Issuers; len(all) > 0 {
		first := all[0]
		short := strings.TrimPrefix(subject, first.URL+"#")
		if !strings.HasPrefix(short, "https://") {
			names = all.subjects(first, short)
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

	// The path is not a key, so try each dot as the end of the key of a nested object.
	for i, c := range path {
		if c != '.' {
			continue
		}
		nested, isObject := claims[path[:i]].(map[string]any)
		if !isObject {
			continue
		}
		if groups, ok := groupsIn(nested, path[i+1:]); ok {
			return groups, true
		}
	}
	return nil, false
}
