package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	day = 24 * time.Hour
	// broadLife is for how long a token may be good that changes all queues.
	broadLife = 90 * day
	// oldToken is when a token should have been rotated.
	oldToken = 365 * day
	// idleToken is for how long nobody uses a token that nobody needs; a new one gets newToken to be put to use.
	idleToken, newToken = 90 * day, 7 * day
)

// tokens judges what the cluster knows of its tokens.
func (d *Doctor) tokens(ctx context.Context) {
	list, err := d.listTokens(ctx)
	if err != nil {
		d.add(Unknown, "token", "all", "retry with an admin token: --token-file", "cannot list the tokens: %s", err)
		return
	}
	before := len(d.Findings)
	for _, t := range list {
		d.holder(t)
	}
	if len(d.Findings) == before {
		d.good("token", "all", "%d, none of them old, overly broad, unused or non-expiring", len(list))
	}
}

// errAdminsOnly is why somebody else isn't told.
var errAdminsOnly = &refusal{text: "an admin token is required"}

func (d *Doctor) listTokens(ctx context.Context) (list []*rowlockv1.Token, err error) {
	if len(d.members) == 0 { // none takes the caller for anybody
		return nil, errAdminsOnly
	}
	conn, err := d.dial(d.members[0].addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, 10*dialTime)
	defer cancel()
	d.owners = map[string]string{}
	for cursor := ""; ; {
		answer, err := rowlockv1.NewAccessServiceClient(conn).ListTokens(ctx, &rowlockv1.ListTokensRequest{Limit: 1000, Cursor: cursor})
		if code := status.Code(err); code == codes.PermissionDenied || code == codes.Unauthenticated {
			return nil, errAdminsOnly
		} else if err != nil {
			return nil, &refusal{text: status.Convert(err).Message()}
		}
		list = append(list, answer.GetTokens()...)
		for _, t := range answer.GetTokens() {
			for _, s := range t.GetSecrets() {
				d.owners[s.GetId()] = t.GetName()
			}
		}
		if cursor = answer.GetNextCursor(); cursor == "" {
			return list, nil
		}
	}
}

// holder judges the tokens of a name.
func (d *Doctor) holder(t *rowlockv1.Token) {
	if len(t.GetSecrets()) == 0 {
		return // all have ended
	}
	const check = "token"
	name, now := t.GetName(), d.Now()
	newest := t.GetSecrets()[len(t.GetSecrets())-1]
	made, life := newest.GetCreatedAt().AsTime(), time.Duration(0) // 0: without an end
	if newest.GetExpiresAt() != nil {
		life = newest.GetExpiresAt().AsTime().Sub(made)
	}
	var used time.Time
	for _, s := range t.GetSecrets() {
		if s.GetLastUsedAt() != nil && s.GetLastUsedAt().AsTime().After(used) {
			used = s.GetLastUsedAt().AsTime()
		}
	}
	revoke := "if it is not needed: rowlock token revoke " + name
	switch {
	case used.IsZero() && now.Sub(made) > newToken:
		d.add(Warning, check, name, revoke, "it was created %s ago and has never been used", span(now.Sub(made)))
		return
	case !used.IsZero() && now.Sub(used) > idleToken:
		d.add(Warning, check, name, revoke, "it was last used %s ago", span(now.Sub(used)))
		return
	}
	rotate := fmt.Sprintf("rotate it without downtime: rowlock token rotate %s --ttl 90d --out FILE", name)
	switch {
	case now.Sub(made) > oldToken:
		d.add(Warning, check, name, rotate, "it is %s old", span(now.Sub(made)))
	case life == 0:
		d.add(Warning, check, name, rotate, "it never expires: if it leaks, it stays usable until it is revoked")
	}
	if broad := broadest(t.GetGrants()); broad != "" && (life == 0 || life > broadLife) {
		mend := fmt.Sprintf("restrict its queues: rowlock token grant %s --role %s --queues 'QUEUE,…'; "+
			"or make it expire within 90 days", name, broad)
		if broad == "admin" {
			mend = fmt.Sprintf("use a narrower role for daily work: rowlock token grant %s --role operator; "+
				"or make it expire within 90 days", name)
		}
		d.add(Warning, check, name, mend, "it grants %s on all queues, for %s", broad, lifetime(life))
	}
}

func lifetime(life time.Duration) string {
	if life == 0 {
		return "ever"
	}
	return span(life)
}

// broadest returns the roles by which a holder changes all queues; empty: none.
func broadest(grants []*rowlockv1.Grant) string {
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

// allQueues reports whether queues are all queues.
func allQueues(queues []string) bool {
	return len(queues) == 0 || slices.ContainsFunc(queues, func(q string) bool { return strings.Trim(q, "*") == "" })
}
