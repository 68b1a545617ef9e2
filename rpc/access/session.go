package access

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/node"
)

// A session is a token obtained by signing in. A user's rights come from OIDC grants: stored
// records that give roles to the user's subject or to one of the user's groups. The session is
// stored in each of those records, so it is listed, rotated and revoked like any other token of a
// record.
//
// A session is valid only while all those records contain it. That makes a partly written session
// harmless, and lets a revocation in any one record end the session.

// maxSessions is the number of sessions per user. A new session evicts the oldest.
const maxSessions = 20

// SignIn creates a session for a caller who presents an OIDC token.
func SignIn(
	ctx context.Context, n node.Writer, now time.Time, life time.Duration,
) (name, token string, ends time.Time, err error) {
	caller := From(ctx)
	// An OIDC token gets its rights from grants (holders), and unlike a session it has no ID.
	hasOIDCToken := len(caller.holders) > 0 && caller.TokenID == ""
	if !hasOIDCToken {
		return "", "", time.Time{}, fault.New(codes.FailedPrecondition, "not_issued",
			"sign-in requires a token from an --oidc-issuer")
	}

	token, session := newSession(caller, now, life)
	for _, grant := range caller.holders {
		if err := storeSession(ctx, n, grant, session, now); err != nil {
			return caller.Name, "", time.Time{}, err
		}
	}
	return caller.Name, token, session.ExpiresAt, nil
}

// newSession generates a session token, and the Secret that represents it in the records. The
// session does not outlast any of the caller's grants.
func newSession(caller *Principal, now time.Time, life time.Duration) (string, Secret) {
	token, id := NewToken()
	session := Secret{
		ID:        id,
		Hash:      HashOf(token),
		CreatedAt: now.UTC().Truncate(time.Second),
		Session:   true,
	}
	session.Live(life)

	for _, grant := range caller.holders {
		session.ExpiresAt = earlier(session.ExpiresAt, grant.expiresAt)
		if grant.oidc.group != "" {
			// The record of a group does not name the user, and may be one of several.
			session.User = caller.Name
			session.Parts = len(caller.holders)
		}
	}
	return token, session
}

// storeSession adds a session to the record of an OIDC grant. It fails if that record has been
// removed, or bound to another subject or group, since the caller was authenticated.
func storeSession(
	ctx context.Context, n node.Writer, grant *holder, session Secret, now time.Time,
) error {
	err := Change(ctx, n, grant.record, func(record *Record) error {
		binding := oidcBinding{subject: record.Subject, group: record.Group}
		if binding != grant.oidc {
			return errCredentialsChanged
		}
		record.Prune(now)
		record.addSession(session)
		return nil
	})
	if errors.Is(err, ErrNone) {
		return errCredentialsChanged
	}
	return err
}

// SignOut ends the caller's session.
func SignOut(ctx context.Context, n node.Writer) error {
	caller := From(ctx)
	notSession := fault.New(codes.FailedPrecondition, "no_session",
		"this token is not a sign-in session: use 'rowlock token revoke'")
	if caller.TokenID == "" {
		return notSession
	}

	drop := func(record *Record) error {
		for _, token := range record.Tokens {
			if token.ID == caller.TokenID && !token.Session {
				return notSession
			}
		}
		record.Drop(caller.TokenID)
		return nil
	}

	// A session without group grants is only in the record that has the caller's name.
	if len(caller.holders) == 0 {
		return Change(ctx, n, caller.Name, drop)
	}
	for _, grant := range caller.holders {
		err := Change(ctx, n, grant.record, drop)
		if err != nil && !errors.Is(err, ErrNone) {
			return err
		}
	}
	return nil
}

// Lasting returns the number of tokens that are not sessions.
func (r *Record) Lasting() int { return len(r.Tokens) - len(r.sessions()) }

// sessions returns the record's sessions, oldest first.
func (r *Record) sessions() []Secret {
	return slices.DeleteFunc(slices.Clone(r.Tokens), func(s Secret) bool { return !s.Session })
}

// addSession adds a session. If its user already has maxSessions, their oldest one is evicted.
func (r *Record) addSession(next Secret) {
	own := r.sessions()
	if r.Group != "" { // the record is shared by the users in the group
		own = slices.DeleteFunc(own, func(s Secret) bool { return s.User != next.User })
	}
	if len(own) >= maxSessions {
		r.Drop(own[0].ID)
	}
	r.Tokens = append(r.Tokens, next)
}

// evictSession drops the oldest session unless it is the only one, and reports whether it did.
func (r *Record) evictSession() bool {
	sessions := r.sessions()
	if len(sessions) <= 1 {
		return false
	}
	return r.Drop(sessions[0].ID)
}
