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

// A session is a token obtained by signing in. It is stored with the other tokens of each record
// that admitted the user, so it is listed, rotated and revoked as they are. It is valid only while
// all those records contain it. That makes a partly written session harmless, and lets a revocation
// in any one record end the session.

// maxSessions is the number of sessions per user. A new session evicts the oldest.
const maxSessions = 20

// SignIn creates a session for a caller who presents an OIDC token.
func SignIn(ctx context.Context, n node.Writer, now time.Time, life time.Duration) (name, token string, ends time.Time, err error) {
	p := From(ctx)
	if len(p.holders) == 0 || p.TokenID != "" {
		return "", "", ends, fault.New(codes.FailedPrecondition, "not_issued", "sign-in requires a token from an --oidc-issuer")
	}
	text, id := NewToken()
	s := Secret{ID: id, Hash: HashOf(text), CreatedAt: now.UTC().Truncate(time.Second), Session: true}
	s.Live(life)
	for _, h := range p.holders {
		s.ExpiresAt = earlier(s.ExpiresAt, h.expiresAt)
		if h.oidc.group != "" {
			s.User = p.Name
			s.Parts = len(p.holders)
		}
	}
	for _, h := range p.holders {
		err = Change(ctx, n, h.record, func(r *Record) error {
			if h.oidc != (oidcBinding{r.Subject, r.Group}) {
				return errCredentialsChanged
			}
			r.Prune(now)
			r.addSession(s)
			return nil
		})
		if errors.Is(err, ErrNone) {
			err = errCredentialsChanged
		}
		if err != nil {
			return p.Name, "", ends, err
		}
	}
	return p.Name, text, s.ExpiresAt, nil
}

// SignOut ends the caller's session.
func SignOut(ctx context.Context, n node.Writer) error {
	p := From(ctx)
	refusal := fault.New(codes.FailedPrecondition, "no_session", "this token is not a sign-in session: use 'rowlock token revoke'")
	if p.TokenID == "" {
		return refusal
	}
	drop := func(r *Record) error {
		if slices.ContainsFunc(r.Tokens, func(s Secret) bool { return s.ID == p.TokenID && !s.Session }) {
			return refusal
		}
		r.Drop(p.TokenID)
		return nil
	}
	if len(p.holders) == 0 {
		return Change(ctx, n, p.Name, drop)
	}
	for _, h := range p.holders {
		if err := Change(ctx, n, h.record, drop); err != nil && !errors.Is(err, ErrNone) {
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

func (r *Record) addSession(next Secret) {
	own := slices.DeleteFunc(r.sessions(), func(s Secret) bool { return r.Group != "" && s.User != next.User })
	if len(own) >= maxSessions {
		r.Drop(own[0].ID)
	}
	r.Tokens = append(r.Tokens, next)
}

// evictSession drops the oldest session unless it is the only one, and reports whether it did.
func (r *Record) evictSession() bool {
	sessions := r.sessions()
	return len(sessions) > 1 && r.Drop(sessions[0].ID)
}
