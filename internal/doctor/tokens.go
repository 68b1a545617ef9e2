package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	day = 24 * time.Hour
	// maxBroadTokenLifetime is the longest recommended lifetime of a token that can modify all
	// queues.
	maxBroadTokenLifetime = 90 * day
	// tokenNotice is how long before and after its expiry a token is reported.
	tokenNotice = 14 * day
	// maxTokenAge is the age at which a token should be rotated.
	maxTokenAge = 365 * day
	// A token is reported as unused after maxTokenIdle without use, or after unusedTokenGrace if it
	// has never been used.
	maxTokenIdle, unusedTokenGrace = 90 * day, 7 * day
)

// tokens reports access tokens that are old, unused, overly broad or non-expiring.
func (d *Doctor) tokens(ctx context.Context) {
	list, err := d.listTokens(ctx)
	if err != nil {
		d.add(Unknown, "token", "all", "retry with an admin token: --token-file", "cannot list the tokens: %s", err)
		return
	}
	before := len(d.Findings)
	for _, t := range list {
		d.checkTokenOrigin(t)
		d.checkToken(t)
	}
	if len(d.Findings) == before {
		d.good("token", "all", "%d, none of them old, overly broad, unused or non-expiring", len(list))
	}
}

// tokenExpiry reports the names whose newest token or OIDC grant is about to expire, or has just
// expired, and those that were created without authentication.
func (d *Doctor) tokenExpiry(ctx context.Context, _ *grpc.ClientConn) error {
	if d.ClientOnly {
		return nil
	}
	list, err := d.listTokens(ctx)
	for _, t := range list {
		d.checkTokenOrigin(t)
		end := t.GetExpiresAt()
		fix := "if it is still needed, revoke the grant and create it again"
		for _, s := range t.GetSecrets() {
			if !s.GetSession() {
				end = s.GetExpiresAt()
				fix = fmt.Sprintf("if it is still needed: rowlock token rotate %s --out FILE", advice.ShellWord(t.GetName()))
			}
		}
		switch left := end.AsTime().Sub(d.Now()); {
		case end == nil || left.Abs() > tokenNotice:
		case left > 0:
			d.add(Warning, "token", t.GetName(), fix, "it expires in %s", formatSpan(left))
		default:
			d.add(Warning, "token", t.GetName(), fix, "it expired %s ago", formatSpan(-left))
		}
	}
	return err
}

// errAdminsOnly means that the caller is not allowed to list tokens.
var errAdminsOnly = &requestError{text: "an admin token is required"}

func (d *Doctor) listTokens(ctx context.Context) (list []*rowlockv1.Token, err error) {
	if len(d.members) == 0 { // No member accepted the caller's credentials.
		return nil, errAdminsOnly
	}
	conn, err := d.dial(d.members[0].addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, 10*d.timeout())
	defer cancel()
	d.tokenNames = map[string]string{}
	for cursor := ""; ; {
		resp, err := rowlockv1.NewAccessServiceClient(conn).ListTokens(ctx, &rowlockv1.ListTokensRequest{Limit: 1000, Cursor: cursor})
		if code := status.Code(err); code == codes.PermissionDenied || code == codes.Unauthenticated {
			return nil, errAdminsOnly
		} else if err != nil {
			return nil, &requestError{text: status.Convert(err).Message()}
		}
		list = append(list, resp.GetTokens()...)
		for _, t := range resp.GetTokens() {
			for _, s := range t.GetSecrets() {
				d.tokenNames[s.GetId()] = t.GetName()
			}
		}
		cursor = resp.GetNextCursor()
		if cursor == "" {
			return list, nil
		}
	}
}

// checkToken checks one named token, using its newest secret for the age and the lifetime.
func (d *Doctor) checkToken(t *rowlockv1.Token) {
	if len(t.GetSecrets()) == 0 {
		return // All its secrets have expired or been revoked.
	}
	const check = "token"
	name := t.GetName()
	now := d.Now()
	newest := t.GetSecrets()[len(t.GetSecrets())-1]
	made := newest.GetCreatedAt().AsTime()
	life := time.Duration(0) // life is 0 if the secret never expires.
	if newest.GetExpiresAt() != nil {
		life = newest.GetExpiresAt().AsTime().Sub(made)
	}
	var used time.Time
	for _, s := range t.GetSecrets() {
		if s.GetLastUsedAt() != nil && s.GetLastUsedAt().AsTime().After(used) {
			used = s.GetLastUsedAt().AsTime()
		}
	}
	revoke := "if it is not needed: rowlock token revoke " + advice.ShellWord(name)
	switch {
	case used.IsZero() && now.Sub(made) > unusedTokenGrace:
		d.add(Warning, check, name, revoke, "it was created %s ago and has never been used", formatSpan(now.Sub(made)))
		return
	case !used.IsZero() && now.Sub(used) > maxTokenIdle:
		d.add(Warning, check, name, revoke, "it was last used %s ago", formatSpan(now.Sub(used)))
		return
	}
	rotate := fmt.Sprintf("rotate it without downtime: rowlock token rotate %s --ttl 90d --out FILE", advice.ShellWord(name))
	switch {
	case now.Sub(made) > maxTokenAge:
		d.add(Warning, check, name, rotate, "it is %s old", formatSpan(now.Sub(made)))
	case life == 0:
		d.add(Warning, check, name, rotate, "it never expires: if it leaks, it stays usable until it is revoked")
	}
	if broad := broadRoles(t.GetGrants()); broad != "" && (life == 0 || life > maxBroadTokenLifetime) {
		fix := fmt.Sprintf("restrict its queues: rowlock token grant %s --role %s --queues 'QUEUE,…'; "+
			"or make it expire within 90 days", advice.ShellWord(name), advice.ShellWord(broad))
		if broad == "admin" {
			fix = fmt.Sprintf("use a narrower role for daily work: rowlock token grant %s --role operator; "+
				"or make it expire within 90 days", advice.ShellWord(name))
		}
		d.add(Warning, check, name, fix, "it grants %s on all queues, for %s", broad, lifetime(life))
	}
}

func lifetime(life time.Duration) string {
	if life == 0 {
		return "ever"
	}
	return formatSpan(life)
}

// broadRoles returns the comma-separated roles with which the grants can modify all queues, or ""
// if there are none.
func broadRoles(grants []*rowlockv1.Grant) string {
	var roles []string
	for _, g := range grants {
		if g.GetRole() == "admin" {
			return "admin"
		}
		if g.GetRole() != "reader" && g.GetRole() != "viewer" && allQueues(g.GetQueues()) {
			roles = append(roles, g.GetRole())
		}
	}
	return strings.Join(roles, ",")
}

// allQueues reports whether the queue patterns of a grant match every queue.
func allQueues(queues []string) bool {
	return len(queues) == 0 || slices.ContainsFunc(queues, func(q string) bool { return strings.Trim(q, "*") == "" })
}
